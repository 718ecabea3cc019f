//go:build unix

package main

import (
	"fmt"
	"io"
	"syscall"
	"time"

	"golang.org/x/term"

	"github.com/aquifer-fleet/aquifer/cmd/aquifer/internal/batchrun"
)

const (
	// batchLogInterval is the time between two lines of progress in a log.
	batchLogInterval = 10 * time.Second
	// The bar takes the columns that its text leaves, within these bounds.
	minBatchBar, maxBatchBar = 5, 20
)

// batchScreen shows the progress of aquifer batch: as a bar on a terminal, and otherwise as a line now and then.
type batchScreen struct {
	out         io.Writer
	live, quiet bool
	drawn       bool
	reported    time.Time
}

func newBatchScreen(p *process, quiet bool) *batchScreen {
	return &batchScreen{out: p.stderr, live: isTerminal(p.stderr) && p.env("TERM") != "dumb", quiet: quiet, reported: time.Now()}
}

func (s *batchScreen) show(p batchrun.Progress) {
	switch {
	case s.quiet:
	case s.live:
		columns, _, _ := term.GetSize(syscall.Stderr)
		if columns < 2 {
			columns = 80
		}
		text := batchStatus(p)
		bar := formatBar(int64(min(p.Done+p.Failed, p.Total)), int64(p.Total), min(max(columns-len(text)-2, minBatchBar), maxBatchBar))
		fmt.Fprintf(s.out, "\r%.*s\x1b[K", columns-1, bar+" "+text) // a line that wraps could not be erased
		s.drawn = true
	case time.Since(s.reported) >= batchLogInterval:
		s.reported = time.Now()
		s.note(batchStatus(p))
	}
}

func batchStatus(p batchrun.Progress) string {
	text := fmt.Sprintf("%d/%d done, %d failed, %d tokens", p.Done, p.Total, p.Failed, p.Tokens)
	if p.Left >= time.Second {
		text += fmt.Sprintf(", %v left", p.Left.Round(time.Second))
	}
	switch {
	case p.Waiting != "":
		text += ", " + p.Waiting
	case p.Limit != "":
		text += ", limit: " + p.Limit
	}
	return printable(text)
}

func (s *batchScreen) erase() {
	if s.drawn {
		fmt.Fprint(s.out, "\r\x1b[K")
	}
	s.drawn = false
}

func (s *batchScreen) note(text string) {
	s.erase()
	fmt.Fprintln(s.out, "aquifer:", printable(text))
}
