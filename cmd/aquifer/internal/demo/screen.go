package demo

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"golang.org/x/term"
)

// screen displays snapshots. It redraws in place on a terminal and writes one line per snapshot elsewhere. It is not safe for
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

// follow displays snapshots until the demo is done. It returns an error if ctx ends or the node stops first.
func (s *screen) follow(ctx context.Context, stopped <-chan struct{}, look func() snapshot) error {
	tick := time.NewTicker(s.period())
	defer tick.Stop()
	for {
		now := look()
		if err := s.show(now); err != nil || now.done() {
			return err
		}
		select {
		case <-tick.C:
		case <-stopped:
			return errors.New("the node has stopped in the middle of the demo")
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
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
