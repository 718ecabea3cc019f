package demo

import (
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
	"unicode/utf8"
)

var cursorUp = regexp.MustCompile(`^\x1b\[(\d+)A`)

// terminal emulates the escape sequences that screen uses, and returns the resulting lines.
func terminal(t *testing.T, written string) []string {
	t.Helper()
	var lines []string
	row := 0
	for len(written) > 0 {
		switch {
		case cursorUp.MatchString(written):
			sequence := cursorUp.FindStringSubmatch(written)
			n, err := strconv.Atoi(sequence[1])
			if err != nil || n > row {
				t.Fatalf("above the first line: %q", sequence[0])
			}
			row -= n
			written = written[len(sequence[0]):]
		case written[0] == '\r':
			written = written[1:]
		default:
			line, rest, ended := strings.Cut(written, "\n")
			text, cleared := strings.CutSuffix(line, "\x1b[K")
			if !ended || !cleared {
				t.Fatalf("a line that does not replace the old one: %q", line)
			}
			for row >= len(lines) {
				lines = append(lines, "")
			}
			lines[row] = text
			row++
			written = rest
		}
	}
	return lines
}

func TestScreenRedrawsInPlace(t *testing.T) {
	var w strings.Builder
	width := 200
	s := &screen{w: &w, live: true, width: func() int { return width }}
	first, last := overloadView{}, overloadView{elapsed: time.Minute}
	for _, sc := range []view{first, last, last} {
		if err := s.show(sc); err != nil {
			t.Fatal(err)
		}
	}
	if got := terminal(t, w.String()); !slices.Equal(got, last.frame()) {
		t.Errorf("the terminal shows\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(last.frame(), "\n"))
	}

	// A narrow terminal would wrap long lines and shift everything.
	w.Reset()
	width = 20
	if err := s.show(last); err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(w.String()) {
		text := strings.TrimPrefix(cursorUp.ReplaceAllString(line, ""), "\r")
		if n := utf8.RuneCountInString(strings.TrimSuffix(text, "\x1b[K\n")); n >= width {
			t.Errorf("%d columns on a terminal of %d: %q", n, width, text)
		}
	}
}

func TestScreenWritesPlainLinesIntoAFile(t *testing.T) {
	var w strings.Builder
	s := newScreen(&w)
	for range 2 {
		if err := s.show(overloadView{}); err != nil {
			t.Fatal(err)
		}
	}
	if got := w.String(); strings.Count(got, "\n") != 2 || strings.ContainsRune(got, '\x1b') {
		t.Errorf("not two plain lines: %q", got)
	}
}
