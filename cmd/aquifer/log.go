package main

import (
	"io"
	"log/slog"
	"strings"

	"github.com/lmittmann/tint"
	"golang.org/x/term"
)

// newLogger returns a node's logger. form is auto, json or text. Auto selects text if w is a terminal and JSON otherwise.
func newLogger(w io.Writer, form string, level slog.Leveler) *slog.Logger {
	terminal := isTerminal(w)
	if form == "text" || (form == "auto" && terminal) {
		return slog.New(tint.NewTextHandler(w, &tint.Options{Level: level, NoColor: !terminal, ReplaceAttr: escapeAttr}))
	}
	return slog.New(slog.NewJSONHandler(w, &slog.HandlerOptions{Level: level}))
}

// escapeAttr escapes a value that has a terminal's escape character, which tint passes on so that values can have colors.
func escapeAttr(_ []string, a slog.Attr) slog.Attr {
	if kind := a.Value.Kind(); kind == slog.KindString || kind == slog.KindAny {
		if text := a.Value.String(); strings.Contains(text, "\x1b") {
			a.Value = slog.StringValue(strings.ReplaceAll(text, "\x1b", `\u001b`))
		}
	}
	return a
}

// isTerminal reports whether w is a terminal.
func isTerminal(w io.Writer) bool {
	f, ok := w.(interface{ Fd() uintptr })
	return ok && term.IsTerminal(int(f.Fd()))
}
