package main

import (
	"fmt"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/testkit/llmsim"
)

const (
	// maxWait is the default max_wait of a route.
	maxWait = 300 * time.Second
	// errorWithin is the time in which a route must report a call that cannot succeed.
	errorWithin = 15 * time.Second
)

// An outcome is what the calls of one group did in one run.
type outcome struct {
	llmsim.Counts
	starts      []time.Duration // the earliest start of each call under the provider's limits
	cuts        cuts
	successes   int
	errors      []string
	lastSuccess time.Duration
	lastError   time.Duration
}

func (o *outcome) add(g group, results []result) {
	for i, r := range results {
		if r.Text == g.reply(i) {
			o.successes++
			o.lastSuccess = max(o.lastSuccess, seconds(r.Seconds))
		} else {
			o.errors = append(o.errors, r.Text)
			o.lastError = max(o.lastError, seconds(r.Seconds))
		}
	}
}

func (o outcome) String() string {
	return fmt.Sprintf("%d | %.1f s | %d", o.successes, max(o.lastSuccess, o.lastError).Seconds(), o.Rejected)
}

// A comparison is one row of the table: a group's calls, made directly and through a route.
type comparison struct {
	group
	timeout        time.Duration
	direct, routed outcome
}

func (c comparison) fits() bool { return c.rejection == nil && c.routed.starts[c.calls-1] == 0 }

// possible returns how many calls must succeed. It leaves out those that could start only in the last 2% of max_wait, or end
// only in the last second of the client's timeout.
func (c comparison) possible() int {
	budget, n := maxWait*98/100, 0
	if c.timeout > 0 {
		budget = c.timeout - c.latency - time.Second
	}
	for c.rejection == nil && n < c.calls && c.routed.starts[n] <= budget {
		n++
	}
	return n
}

// least returns the least time in which the provider's limits allow as many successes as the route achieved.
func (c comparison) least() time.Duration {
	return c.routed.starts[max(c.routed.successes, 1)-1] + c.latency*time.Duration(max(c.pages, 1))
}

// faults lists the ways in which the route broke the rule. Unless timed is set, it checks only what a slow machine cannot change.
func (c comparison) faults(timed bool) []string {
	var faults []string
	check := func(ok bool, format string, args ...any) {
		if !ok {
			faults = append(faults, fmt.Sprintf(format, args...))
		}
	}
	direct, routed := c.direct, c.routed
	if c.fits() && len(direct.errors) > 0 {
		check(false, "a direct call failed: %.200q", direct.errors[0])
	}
	if want := max(c.possible(), direct.successes); routed.successes < want {
		check(false, "%d must succeed: %.200q", want, routed.errors[0])
	}
	if c.rejection != nil {
		check(c.rejection.lost(direct.errors) == "", "direct %s", c.rejection.lost(direct.errors))
		check(c.rejection.lost(routed.errors) == "", "%s", c.rejection.lost(routed.errors))
	}
	check(routed.Aborted <= direct.Aborted, "%d paid calls aborted", routed.Aborted)
	if !timed {
		return faults
	}
	check(routed.lastError <= errorWithin, "an error took %.1f s", routed.lastError.Seconds())
	if c.rejection == nil {
		allowed := c.least() * 115 / 100
		if c.window == 0 && c.requests > 0 { // the node may keep one request of a bucket in reserve
			allowed += time.Minute / time.Duration(c.requests)
		}
		if c.fits() {
			allowed = direct.lastSuccess*11/10 + 500*time.Millisecond
		}
		check(routed.lastSuccess <= allowed, "slower than %.1f s", allowed.Seconds())
		check(routed.Rejected <= direct.Rejected, "more 429s")
	}
	return faults
}

// lost describes the first error that lacks the provider's words, if there is one.
func (r *rejection) lost(errors []string) string {
	for _, text := range errors {
		for _, want := range r.want {
			if !strings.Contains(text, want) {
				return fmt.Sprintf("error lacks %q: %.200q", want, text)
			}
		}
	}
	return ""
}

const tableHead = `| Workload/client/response/key | Calls | Quota | Direct: OK | Time | 429s | Route: OK | Time | 429s | Verdict |
|---|--:|---|--:|--:|--:|--:|--:|--:|---|`

func (c comparison) row(name string, faults []string) string {
	quota := fmt.Sprintf("needs %.1f s", c.least().Seconds())
	if c.rejection != nil {
		quota = "rejects all"
	} else if c.fits() {
		quota = "fits"
	}
	return fmt.Sprintf("| %s | %d | %s | %s | %s | %s |", name, c.calls, quota, c.direct, c.routed, verdict(faults))
}

func verdict(faults []string) string {
	if len(faults) > 0 {
		return "FAIL: " + strings.Join(faults, "; ")
	}
	return "ok"
}
