package main

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
)

// disturbance is an interval in which a fault at one endpoint can cause a duplicate execution. Aquifer guarantees at-least-once
// execution, so such duplicates are allowed.
type disturbance struct {
	What  string
	Place endpoint
	From  time.Time
	Until time.Time // zero means until the end of the run
	// Volume is set if the node lost its data at From.
	Volume bool
}

// aftermath is how long after its end a disturbance can still cause duplicates. Clients and nodes wait this long for a response before
// they retry.
const aftermath = 15 * time.Second

// slack is the tolerance for comparing the timestamps of two records.
const slack = time.Second

// explains reports whether the disturbance affected one of the nodes between from and to, and so can explain a duplicate.
func (d disturbance) explains(from, to time.Time, nodes ...endpoint) bool {
	began := !d.From.After(to.Add(slack))
	over := !d.Until.IsZero() && d.Until.Add(aftermath).Before(from)
	return began && !over && slices.Contains(nodes, d.Place)
}

// interrupts reports whether the disturbance may have kept a node from recording the result of attempt c. That is possible if it began
// before the node could have received and stored the response.
func (d disturbance) interrupts(c event) bool {
	before := c.At.Before(d.From.Add(-slack))
	after := !d.Until.IsZero() && c.At.After(d.Until.Add(slack))
	return d.Place == c.Node && !before && !after
}

// account summarizes the outcomes of a run's jobs.
type account struct {
	Sent           int            `json:"sent"`
	Accepted       int            `json:"accepted"`
	Replicated     int            `json:"replicated,omitempty"` // accepted with the durability "replicated"
	Cancelled      int            `json:"cancelled,omitempty"`
	Resubmitted    int            `json:"resubmitted,omitempty"`
	Completed      int            `json:"completed"`
	Failed         int            `json:"failed"` // finished, but not as completed
	Lost           int            `json:"lost"`
	LostWithVolume int            `json:"lost_with_volume"`
	Unacknowledged int            `json:"unacknowledged"`
	ExecutedTwice  int            `json:"executed_twice"`
	TwiceBecause   map[string]int `json:"executed_twice_because,omitempty"`
	HooksTwice     int            `json:"webhooks_twice"`
	HooksBecause   map[string]int `json:"webhooks_twice_because,omitempty"`
	FailedCalls    int            `json:"failed_calls"`
	FailedBy       map[string]int `json:"failed_calls_by,omitempty"`
	Strays         int            `json:"strays"`
	PeakRPS        int            `json:"peak_rps"` // the most requests that the target received in any second
	AckP50         float64        `json:"ack_ms_p50"`
	AckP99         float64        `json:"ack_ms_p99"`
	Unavailable    float64        `json:"longest_unavailability_ms"`
	Late           float64        `json:"program_late_ms"` // the load generator's largest lag behind its schedule

	// Unfinished is set if the run ended before its jobs had time to finish. Pending counts those that had not.
	Unfinished bool `json:"unfinished,omitempty"`
	Pending    int  `json:"pending,omitempty"`
	// Observed has the measurements of a scripted scenario.
	Observed []string `json:"observed,omitempty"`

	waits  []wait   // one per accepted job, in send order
	faults []string // descriptions of the violations
}

// wait is the time that a client needed to get one job acknowledged.
type wait struct {
	key   string
	owner endpoint
	at    time.Duration // scheduled send time, relative to the first job
	ms    float64
}

// unexplained labels a duplicate that no disturbance explains.
const unexplained = "unexplained"

// judge counts the outcomes, and separates violations from duplicates that a disturbance explains.
func (l *ledger) judge(disturbed []disturbance) account {
	entries := l.snapshot()
	a := account{Sent: len(entries), Strays: l.Strays(), TwiceBecause: map[string]int{}, HooksBecause: map[string]int{}}
	l.mu.Lock()
	a.FailedBy = maps.Clone(l.failed)
	l.mu.Unlock()
	for _, n := range a.FailedBy {
		a.FailedCalls += n
	}
	var waits []float64
	for _, e := range entries {
		a.Late = max(a.Late, e.Late.Seconds()*1000)
		if l.replication {
			a.judgeReplicated(&e, disturbed)
		} else {
			a.end(&e, disturbed)
			a.repeats(&e, disturbed)
		}
		if !e.Acked.IsZero() {
			w := wait{key: e.Key, owner: e.Owner, at: e.Sent.Sub(entries[0].Sent), ms: e.Acked.Sub(e.Sent).Seconds() * 1000}
			a.waits, waits = append(a.waits, w), append(waits, w.ms)
		}
	}
	slices.Sort(waits)
	a.AckP50, a.AckP99, a.Unavailable = quantile(waits, 0.5), quantile(waits, 0.99), quantile(waits, 1)
	a.sum()
	return a
}

// end counts a job's final state.
func (a *account) end(e *entry, disturbed []disturbance) {
	if e.Acked.IsZero() {
		a.Unacknowledged++
		return
	}
	a.Accepted++
	a.Resubmitted += len(e.Receipts) - 1
	switch {
	case e.completed():
		a.Completed++
	case e.ended():
		a.Failed++
	case e.onLostVolume(disturbed):
		a.LostWithVolume++
	default:
		a.lose("%s of %s, accepted by %s as %s, called %d times", e.Key, e.User, e.Owner, e.Job, len(e.Calls))
	}
}

// onLostVolume reports whether the node that created the job lost its data afterwards.
func (e *entry) onLostVolume(disturbed []disturbance) bool {
	id, err := job.ParseID(e.Job)
	return err == nil && slices.ContainsFunc(disturbed, func(d disturbance) bool {
		return d.Volume && id.NodeTag() == job.TagOf(string(d.Place)) && id.Time().Before(d.From.Add(slack))
	})
}

// repeats counts a job's duplicate executions and webhooks.
func (a *account) repeats(e *entry, disturbed []disturbance) {
	if runs := e.executions(); len(runs) > 1 {
		a.ExecutedTwice++
		why := unexplained
		for i := 1; i < len(runs); i++ {
			why = duplicateCause(disturbed, e, runs[i-1], runs[i])
			if why == unexplained {
				a.fault("executed twice: %s of %s: %s", e.Key, e.User, history(e))
				break
			}
		}
		a.TwiceBecause[why]++
	}
	seen := make(map[string]event, len(e.Hooks))
	for _, h := range e.Hooks {
		first, again := seen[h.Delivery]
		if !again {
			seen[h.Delivery] = h
			continue
		}
		a.HooksTwice++
		why := findCause(disturbed, e.Sent, h.At, first.Node, h.Node)
		a.HooksBecause[why]++
		if why == unexplained {
			a.fault("webhook %s came again from %s, first from %s %s earlier", h.Delivery, h.Node, first.Node, h.At.Sub(first.At))
		}
	}
}

// duplicateCause returns the disturbance that explains a repeated execution, or unexplained. A job's history survives handoffs and
// restarts, so the same job may run again only if the first attempt was interrupted. Two different jobs for one key arise when nodes,
// or a node and its client, lose contact.
func duplicateCause(disturbed []disturbance, e *entry, first, again event) string {
	if first.Job != again.Job {
		return findCause(disturbed, e.Sent, again.At, first.Node, again.Node)
	}
	for _, d := range disturbed {
		if d.interrupts(first) {
			return d.What
		}
	}
	return unexplained
}

func findCause(disturbed []disturbance, from, to time.Time, nodes ...endpoint) string {
	for _, d := range disturbed {
		if d.explains(from, to, nodes...) {
			return d.What
		}
	}
	return unexplained
}

// history describes a job's acknowledgement and attempts, with times in ms since it was sent.
func history(e *entry) string {
	var text strings.Builder
	fmt.Fprintf(&text, "accepted by %s as %s after %d ms", e.Owner, e.Job, e.Acked.Sub(e.Sent).Milliseconds())
	for _, c := range e.Calls {
		fmt.Fprintf(&text, "; %s called for %s, attempt %s, after %d ms", c.Node, c.Job, c.Attempt, c.At.Sub(e.Sent).Milliseconds())
	}
	return text.String()
}

// sum adds the violations that are reported only as counts.
func (a *account) sum() {
	for _, c := range []struct {
		n    int
		what string
	}{
		{a.Failed, "jobs failed"},
		{a.Unacknowledged, "jobs were never acknowledged"},
		{a.Strays, "calls or webhooks belong to no job that was sent"},
	} {
		if c.n > 0 {
			a.fault("%d %s", c.n, c.what)
		}
	}
	if a.Accepted == 0 {
		a.fault("no job was accepted")
	}
}

const lostPrefix = "lost: "

// lose counts an acknowledged job that has not finished.
func (a *account) lose(format string, args ...any) {
	a.Lost++
	a.fault(lostPrefix+format, args...)
}

// cutShort returns the account of a run that did not wait for its jobs, and so cannot show that any is lost.
func (a account) cutShort() account {
	a.Unfinished = true
	a.Pending, a.Lost = a.Lost, 0
	a.faults = slices.DeleteFunc(slices.Clone(a.faults), func(f string) bool { return strings.HasPrefix(f, lostPrefix) })
	return a
}

func (a *account) fault(format string, args ...any) {
	a.faults = append(a.faults, fmt.Sprintf(format, args...))
}

// quantile returns the given quantile, 0 to 1, of a sorted list. It returns 0 for an empty list.
func quantile[T float64 | time.Duration](sorted []T, part float64) T {
	if len(sorted) == 0 {
		return 0
	}
	return sorted[min(len(sorted)-1, int(part*float64(len(sorted))))]
}
