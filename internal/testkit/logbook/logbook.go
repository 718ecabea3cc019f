// Package logbook records log output in memory, so that tests can inspect it. It is neither the node's logger nor its ledger of
// finished jobs: see node.Deps.Logger and store.Ledger.
package logbook

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"
)

// Book records log records of all levels, in order. The zero Book is empty and ready for use. It is safe for concurrent use.
type Book struct {
	mu    sync.Mutex // guards lines
	lines []slog.Record
}

// tailLines is the number of lines that String returns.
const tailLines = 200

// Logger returns a logger that writes into the book.
func (b *Book) Logger() *slog.Logger { return slog.New(handler{book: b}) }

// Lines returns every line.
func (b *Book) Lines() []string {
	b.mu.Lock()
	defer b.mu.Unlock()
	list := make([]string, len(b.lines))
	for i, r := range b.lines {
		list[i] = line(r)
	}
	return list
}

// Count returns the number of lines that contain text.
func (b *Book) Count(text string) int {
	n := 0
	for _, line := range b.Lines() {
		if strings.Contains(line, text) {
			n++
		}
	}
	return n
}

// Failures returns the lines at Error level or above.
func (b *Book) Failures() []string {
	b.mu.Lock()
	defer b.mu.Unlock()
	var list []string
	for _, r := range b.lines {
		if r.Level >= slog.LevelError {
			list = append(list, line(r))
		}
	}
	return list
}

// String returns the last 200 lines.
func (b *Book) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	var s strings.Builder
	for _, r := range b.lines[max(len(b.lines)-tailLines, 0):] {
		s.WriteString(line(r) + "\n")
	}
	return s.String()
}

func line(r slog.Record) string {
	var s strings.Builder
	fmt.Fprintf(&s, "%s %s %s", r.Time.Format(time.TimeOnly+".000"), r.Level, r.Message)
	r.Attrs(func(a slog.Attr) bool {
		fmt.Fprintf(&s, " %s=%v", a.Key, a.Value)
		return true
	})
	return s.String()
}

// handler appends records to a Book. Attributes from Logger.With precede the record's own. Group names are dropped.
type handler struct {
	book  *Book
	attrs []slog.Attr
}

func (h handler) Enabled(context.Context, slog.Level) bool { return true }

func (h handler) Handle(_ context.Context, r slog.Record) error {
	h.book.mu.Lock()
	defer h.book.mu.Unlock()
	merged := slog.NewRecord(r.Time, r.Level, r.Message, r.PC)
	merged.AddAttrs(h.attrs...)
	r.Attrs(func(a slog.Attr) bool {
		merged.AddAttrs(a)
		return true
	})
	h.book.lines = append(h.book.lines, merged)
	return nil
}

func (h handler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return handler{h.book, slices.Concat(h.attrs, attrs)}
}

func (h handler) WithGroup(string) slog.Handler { return h }
