package batchrun

import (
	"cmp"
	"fmt"
	"regexp"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/wire/batchwire"
)

const (
	// maxSameErrors is how many lines in a row may fail alike.
	maxSameErrors = 20
	// maxStall is how long the first lines may wait for a target that has never responded.
	maxStall = 3 * time.Second
	// recentResult is how long a result shows that the run is not waiting.
	recentResult = 2 * time.Second
)

// lineFault matches the statuses with which a provider rejects one request for its content.
var lineFault = regexp.MustCompile(`^(400|413|422) `)

// Progress is the state of the whole input.
type Progress struct {
	Total, Done, Failed int // Done counts the successes
	Tokens              int64
	Limit               string        // the limit that binds, or ""
	Waiting             string        // why nothing finishes, or ""
	Left                time.Duration // 0 if it is not known
}

// counts returns the progress without the time left.
func (s *sender) counts() Progress {
	p := Progress{Total: len(s.journal.offsets), Done: s.journal.succeeded, Failed: s.journal.failed, Tokens: s.tokens, Waiting: s.noSpace}
	for _, b := range s.running {
		p.Tokens += b.Usage.TotalTokens
		if !b.gone {
			p.Done += max(b.RequestCounts.Completed-b.copied.Completed, 0)
			p.Failed += max(b.RequestCounts.Failed-b.copied.Failed, 0)
			p.Limit, p.Waiting = cmp.Or(p.Limit, b.Aquifer.Limit), cmp.Or(p.Waiting, b.Aquifer.Waiting)
		}
	}
	return p
}

func (s *sender) progress() Progress {
	p := s.counts()
	finished := p.Done + p.Failed
	s.meter.add(time.Now(), finished-s.reused)
	if time.Since(s.meter.grown) < recentResult { // one batch of the run may wait while the others go on
		p.Waiting = ""
	}
	if p.Waiting == "" {
		p.Left = s.timeLeft(p.Total - finished)
	}
	return p
}

func (s *sender) showOutage(err error) {
	p := s.counts()
	p.Waiting = fmt.Sprint("the node is unavailable: ", err)
	s.Show(p)
}

// reasonToStop returns an error if the remaining lines should not be sent.
func (s *sender) reasonToStop() error {
	p := s.counts()
	if !strings.HasPrefix(p.Waiting, batchwire.Unreachable) || p.Done > s.reused {
		s.stalled = time.Time{}
	} else if s.stalled.IsZero() {
		s.stalled = time.Now()
	}
	switch {
	case p.Done+p.Failed == p.Total:
		return nil
	case s.MaxTokens > 0 && p.Tokens >= s.MaxTokens:
		return fmt.Errorf("this run has used the %d tokens that --max-tokens allows", s.MaxTokens)
	case s.KeepGoing:
		return nil
	case !s.stalled.IsZero() && time.Since(s.stalled) > maxStall:
		return fmt.Errorf("no call has got through: %s\nAdd --keep-going to wait for the target", p.Waiting)
	}
	for _, b := range s.running {
		// Once a line has succeeded, a series of invalid ones does not predict the rest.
		if d := b.Aquifer; d.SameErrors >= maxSameErrors && (p.Done == 0 || !lineFault.MatchString(d.LastError)) {
			return fmt.Errorf("%d calls in a row failed alike: %s\nAdd --keep-going to send the other lines anyway", d.SameErrors, d.LastError)
		}
	}
	return nil
}
