package main

import (
	"errors"
	"io"
	"log/slog"
	"strings"
	"testing"
	"unicode"
	"unicode/utf8"

	"github.com/lmittmann/tint"
	"pgregory.net/rapid"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
)

func TestPrintableEscapesControlCharacters(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		s := string(rapid.SliceOf(rapid.Byte()).Draw(t, "bytes"))
		got := printable(s)
		if i := strings.IndexFunc(got, func(r rune) bool { return !unicode.IsPrint(r) }); i >= 0 || !utf8.ValidString(got) {
			t.Fatalf("%q became %q", s, got)
		}
	})
	for in, want := range map[string]string{
		"upstream returned 503": "upstream returned 503",
		"Größe 5 µs":            "Größe 5 µs",
		"a\nb":                  `a\nb`,
		"\x1b[2Jgone":           `\x1b[2Jgone`,
		"\x9b":                  "\ufffd",
	} {
		if got := printable(in); got != want {
			t.Errorf("plain(%q) = %q, want %q", in, got, want)
		}
	}
}

func TestExcerpt(t *testing.T) {
	long := strings.Repeat("ä", excerptRunes)
	tests := []struct{ body, encoding, want string }{
		{"", "", "no body"},
		{"ok", "", `"ok"`},
		{"a\n\x1b[2J", "", `"a\n\x1b[2J"`},
		{"/wA=", "base64", `base64 "/wA="`},
		{long, "", `"` + long + `"`},
		{long + "ä", "", `"` + long + `"...`},
	}
	for _, tt := range tests {
		if got := excerpt(tt.body, tt.encoding); got != tt.want {
			t.Errorf("excerpt(%q, %q) = %s, want %s", tt.body, tt.encoding, got, tt.want)
		}
	}
}

func TestOutputHasNoControlCharacters(t *testing.T) {
	const text = "a\x1b[2J\u009b\u202e"
	for name, write := range map[string]func(io.Writer){
		"error":   func(w io.Writer) { report(w, errors.New(text)) },
		"warning": func(w io.Writer) { warn(w, []node.Warning{{Name: text, Text: text}}) },
		"JSON":    func(w io.Writer) { _ = printJSON(w, text) },
		"job": func(w io.Writer) {
			_, _ = io.WriteString(w, formatJob(client.Job{UserID: text, FinalURL: text}))
		},
		"log": func(w io.Writer) {
			slog.New(tint.NewTextHandler(w, &tint.Options{ReplaceAttr: escapeAttr})).Info("m", "user", text, "error", errors.New(text))
		},
	} {
		var out strings.Builder
		write(&out)
		if got := out.String(); strings.Contains(got, "\x1b[2J") || strings.ContainsAny(got, "\u009b\u202e") || !strings.Contains(got, "[2J") {
			t.Errorf("%s: got %q", name, got)
		}
	}
}

func TestAdviceQuotesTheHost(t *testing.T) {
	if got := paceAdvice("shop;id;.test"); !strings.Contains(got, "limit 'shop;id;.test' --rps") {
		t.Error(got)
	}
}

func TestNoCommandShowsThePasswordOfTheServer(t *testing.T) {
	for _, command := range []string{"status", "health", "mcp", "job list", "ws connect", "backup -", "reload", "status URL"} {
		for _, server := range []string{"http://ada:kT4/Zq9w@", "http://ada:kT4%Zq9w@", "ftp://ada:kT4@"} {
			args := append(strings.Fields(command), "--server", server+"127.0.0.1:1")
			if command == "status URL" { // the flag's name is forgotten
				args = []string{"status", args[3]}
			}
			var out strings.Builder
			code := run(&process{args: args, stdin: strings.NewReader(""), stdout: &out, stderr: &out})
			if got := out.String(); code == exitDone || strings.Contains(got, "kT4") || strings.Contains(got, "Zq9w") {
				t.Errorf("%s %s: exit code %d, %s", command, server, code, got)
			}
		}
	}
}
