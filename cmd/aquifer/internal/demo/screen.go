package demo

import (
	"fmt"
	"io"
	"strings"
	"time"

	"golang.org/x/term"
)

// screen displays views. It redraws in place on a terminal and writes one line per view elsewhere. It is not safe for
// concurrent use.
type screen struct {
	w     io.Writer
	live  bool
	width func() int // terminal width in columns; nil disables truncation
	drawn int        // height of the frame that is on the terminal
}

func newScreen(w io.Writer) *screen {
	s := &screen{w: w}
	if f, ok := w.(interface{ Fd() uintptr }); ok && term.IsTerminal(int(f.Fd())) {
		s.live = true
		s.width = func() int {
			width, _, err := term.GetSize(int(f.Fd()))
			if err != nil || width == 0 { // some terminals report no size
				return 80
			}
			return width
		}
	}
	return s
}

// period returns the refresh interval.
func (s *screen) period() time.Duration {
	if s.live {
		return 100 * time.Millisecond
	}
	return time.Second
}

// A view is the state of a demo at one instant.
type view interface {
	frame() []string // for a terminal; the number of lines must not shrink
	line() string    // for a file or a pipe
}

// show displays one view.
func (s *screen) show(sc view) error {
	if !s.live {
		_, err := fmt.Fprintln(s.w, sc.line())
		return err
	}
	var b strings.Builder
	if s.drawn > 0 {
		fmt.Fprintf(&b, "\x1b[%dA", s.drawn)
	}
	lines := sc.frame()
	for _, line := range lines {
		b.WriteString(s.cut(line) + "\x1b[K\n\r") // a terminal in raw mode does not add the carriage return
	}
	s.drawn = len(lines)
	_, err := io.WriteString(s.w, b.String())
	return err
}

// showWhole is like show, but writes the whole frame to a file or a pipe too.
func (s *screen) showWhole(v view) error {
	if s.live {
		return s.show(v)
	}
	_, err := fmt.Fprintf(s.w, "\n%s\n", strings.Join(v.frame(), "\n"))
	return err
}

// cut truncates a line to the terminal width. A wrapped line would make the next redraw start at the wrong row.
func (s *screen) cut(line string) string {
	if s.width == nil {
		return line
	}
	if r, width := []rune(line), max(s.width()-1, 0); len(r) > width {
		return string(r[:width])
	}
	return line
}
