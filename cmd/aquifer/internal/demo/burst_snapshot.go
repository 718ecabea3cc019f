package demo

import (
	"fmt"
	"strings"
	"time"
)

// tenantCounts holds the number of one tenant's jobs that have reached each stage.
type tenantCounts struct {
	name                          string
	burst                         int // jobs that the tenant sends, all at once
	accepted, released, delivered int
}

// snapshot is the demo's progress at one instant.
type snapshot struct {
	server  string        // address of the node
	rps     int           // the target's rate limit
	elapsed time.Duration // since the burst began
	// accepting is the time the node took to accept all jobs. It is 0 until then.
	accepting time.Duration
	releases  []time.Duration // arrival times at the target since the burst began, ascending
	tenants   []tenantCounts
}

func (s snapshot) total() tenantCounts {
	var sum tenantCounts
	for _, t := range s.tenants {
		sum.burst += t.burst
		sum.accepted += t.accepted
		sum.released += t.released
		sum.delivered += t.delivered
	}
	return sum
}

// done reports whether every webhook has been delivered.
func (s snapshot) done() bool {
	t := s.total()
	return t.delivered >= t.burst
}

// frame renders the snapshot for a terminal. The lines have no trailing newline.
func (s snapshot) frame() []string {
	sum := s.total()
	lines := []string{
		fmt.Sprintf("A target takes %d requests a second. %d tenants send it %d jobs at once.", s.rps, len(s.tenants), sum.burst),
		"",
		fmt.Sprintf("  accepted   %3d of %d  %s", sum.accepted, sum.burst, s.acceptedNote()),
		fmt.Sprintf("  released   %3d of %d  %s", sum.released, sum.burst, s.releasedNote()),
		fmt.Sprintf("  delivered  %3d of %d  to the webhook receiver", sum.delivered, sum.burst),
		"",
	}
	for _, t := range s.tenants {
		lines = append(lines, fmt.Sprintf("  %-7s %s  %d of %d", t.name, t.bar(s.widest()), t.released, t.burst))
	}
	return append(lines,
		"          █ delivered  ▓ released  ░ accepted, waits its turn  · not accepted yet",
		"",
		fmt.Sprintf("  %5.1f s  the node is at %s until the end", s.elapsed.Seconds(), s.server),
	)
}

// line renders the snapshot as one line, for a file or a pipe.
func (s snapshot) line() string {
	sum := s.total()
	each := make([]string, len(s.tenants))
	for i, t := range s.tenants {
		each[i] = fmt.Sprintf("%s %d/%d", t.name, t.released, t.burst)
	}
	return fmt.Sprintf("%5.1fs  accepted %d/%d  released %d/%d (%s)  delivered %d/%d",
		s.elapsed.Seconds(), sum.accepted, sum.burst, sum.released, sum.burst,
		strings.Join(each, ", "), sum.delivered, sum.burst)
}

func (s snapshot) acceptedNote() string {
	if s.accepting == 0 {
		return ""
	}
	return fmt.Sprintf("in %d ms, each stored before it was acknowledged", max(s.accepting.Milliseconds(), 1))
}

func (s snapshot) releasedNote() string {
	if s.rate() == 0 {
		return ""
	}
	return fmt.Sprintf("%.1f a second, the tenants in turn", s.rate())
}

// rate returns the mean requests per second at the target, or 0 before the second request.
func (s snapshot) rate() float64 {
	n := len(s.releases)
	if n < 2 || s.releases[n-1] <= s.releases[0] {
		return 0
	}
	return float64(n-1) / (s.releases[n-1] - s.releases[0]).Seconds()
}

func (s snapshot) widest() int {
	widest := 0
	for _, t := range s.tenants {
		widest = max(widest, t.burst)
	}
	return widest
}

// bar draws one cell for each job and pads the row to width cells.
func (t tenantCounts) bar(width int) string {
	released := max(t.released, t.delivered)
	accepted := max(t.accepted, released)
	return strings.Repeat("█", t.delivered) +
		strings.Repeat("▓", released-t.delivered) +
		strings.Repeat("░", accepted-released) +
		strings.Repeat("·", max(t.burst-accepted, 0)) +
		strings.Repeat(" ", max(width-max(t.burst, accepted), 0))
}

// summary returns the closing text: the results and the commands to try next.
func (s snapshot) summary() string {
	return fmt.Sprintf(`
%d jobs were accepted in %d ms. Their target was called %.1f times a second, for each tenant in turn:
no one waited behind the longest queue. All %d results went to the webhook receiver. The node has
stopped and its store is gone.

Try next:
  aquifer proxy HOST:PORT...     balance your own servers, at localhost:8088
  aquifer                        run a node on port 8080, with its store in ./aquifer.db
  aquifer job submit --url https://example.com/ --wait
                                 give it a job, from another terminal
  aquifer serve --help           how to set rate limits for your own targets
`, s.total().burst, max(s.accepting.Milliseconds(), 1), s.rate(), s.total().delivered)
}
