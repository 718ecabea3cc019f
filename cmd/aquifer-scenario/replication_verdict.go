package main

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
)

// The causes of a repeat that docs/operate/guarantees.md allows after a takeover.
const (
	caseDied      = "1, 2: in flight, or change not copied"
	caseNotCopied = "2: change not copied without Valkey"
	caseCutOff    = "3: cut off"
	caseReturned  = "4: old disk without Valkey"
	caseKeyAgain  = "5: key accepted again"
)

// judgeReplicated counts a key's final state and its repeats by the promise of replication.
func (a *account) judgeReplicated(e *entry, disturbed []disturbance) {
	a.endReplicated(e, disturbed)
	count := func(n *int, causes map[string]int, what, why string) {
		if why != "" {
			*n++
			causes[why]++
		}
		if why == unexplained {
			a.fault("%s: %s", what, describe(e, disturbed))
		}
	}
	ids := e.jobIDs()
	if len(ids) > 1 {
		why := unexplained
		if slices.ContainsFunc(ids, func(id string) bool { return createdDuring(disturbed, caseKeyAgain, id) }) {
			why = caseKeyAgain
		}
		count(&a.ExecutedTwice, a.TwiceBecause, "two jobs", why)
	}
	for _, id := range ids {
		runs := slices.DeleteFunc(e.executions(), func(c event) bool { return c.Job != id })
		hooks := slices.DeleteFunc(slices.Clone(e.Hooks), func(h event) bool { return h.Job != id })
		count(&a.ExecutedTwice, a.TwiceBecause, "executed twice", repeatCause(disturbed, runs))
		count(&a.HooksTwice, a.HooksBecause, "webhook twice", repeatCause(disturbed, hooks))
	}
	if !e.NotFound.IsZero() && e.Receipts[0].Replicated {
		a.fault("not found after %d ms: %s", e.NotFound.Sub(e.Sent).Milliseconds(), describe(e, disturbed))
	}
	for _, c := range e.Calls {
		if c.Damaged {
			a.fault("sent with another body: %s", describe(e, disturbed))
		}
		// A job's execute_after is in whole milliseconds.
		if delay := delayOf(e.Key); delay > 0 && c.At.Before(e.Sent.Truncate(time.Millisecond).Add(delay)) {
			a.fault("sent before it was due: %s", describe(e, disturbed))
		}
		if !e.Cancelled.IsZero() && c.Job == e.Job && c.At.After(e.Cancelled.Add(slack)) && !losesCancellation(disturbed, e, c) {
			a.fault("sent after its cancellation: %s", describe(e, disturbed))
		}
	}
}

// endReplicated counts a key's final state. Every acknowledged job needs a webhook, unless it was acknowledged without a copy by a
// node that lost its disk before it reached Valkey again.
func (a *account) endReplicated(e *entry, disturbed []disturbance) {
	if len(e.Receipts) == 0 {
		a.Unacknowledged++
		return
	}
	a.Accepted++
	a.Resubmitted += len(e.Receipts) - 1
	if e.Receipts[0].Replicated {
		a.Replicated++
	} else if has(e.Key, demandSuffix) {
		a.fault("acknowledged without the copy that the client demanded: %s", describe(e, disturbed))
	}
	var withVolume bool
	for _, r := range e.Receipts {
		if slices.ContainsFunc(e.Hooks, func(h event) bool { return h.Job == r.Job }) {
			continue
		}
		if r.Replicated || !createdDuring(disturbed, caseNotCopied, r.Job) {
			a.lose("%s, replicated %t: %s", r.Job, r.Replicated, describe(e, disturbed))
			return
		}
		withVolume = true
	}
	switch {
	case withVolume:
		a.LostWithVolume++
	case e.completed():
		a.Completed++
	case e.Cancelling:
		a.Cancelled++
	default:
		a.Failed++
	}
}

// jobIDs returns the IDs of all jobs that have had the key.
func (e *entry) jobIDs() (ids []string) {
	for _, it := range slices.Concat(e.Receipts, e.Calls, e.Hooks) {
		ids = append(ids, it.Job)
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}

// createdDuring reports whether a node created the job during one of its own disturbances of the given cause.
func createdDuring(disturbed []disturbance, cause, jobID string) bool {
	id, err := job.ParseID(jobID)
	return err == nil && slices.ContainsFunc(disturbed, func(d disturbance) bool {
		return d.What == cause && id.NodeTag() == job.TagOf(string(d.Place)) && d.interrupts(event{At: id.Time(), Node: d.Place})
	})
}

// repeatCause returns why one job was sent several times, or "" if it was not. All requests but one need a cause. A node's death
// explains only a request that another follows, while a node that is cut off may also be the last to send.
func repeatCause(disturbed []disturbance, sent []event) (why string) {
	if len(sent) < 2 {
		return ""
	}
	var regular int
	for i, c := range sent {
		at := slices.IndexFunc(disturbed, func(d disturbance) bool {
			return d.What != caseKeyAgain && d.interrupts(c) && (i < len(sent)-1 || d.cutOff())
		})
		if at >= 0 {
			why = disturbed[at].What
		} else if regular++; regular > 1 {
			return unexplained
		}
	}
	return why
}

func (d disturbance) cutOff() bool { return d.What == caseCutOff || d.What == caseReturned }

// losesCancellation reports whether a cancelled job may have been sent: its sender was cut off, or some node could not copy the
// cancellation. The response does not say which node had the job.
func losesCancellation(disturbed []disturbance, e *entry, c event) bool {
	return slices.ContainsFunc(disturbed, func(d disturbance) bool {
		return d.cutOff() && d.interrupts(c) || d.What != caseKeyAgain && d.interrupts(event{At: e.Cancelled, Node: d.Place})
	})
}

// describe returns a key's history and the run's disturbances, with times in ms since the key was sent.
func describe(e *entry, disturbed []disturbance) string {
	since := func(t time.Time) int64 { return t.Sub(e.Sent).Milliseconds() }
	var text strings.Builder
	fmt.Fprintf(&text, "%s of %s, sent at %s, %s", e.Key, e.User, e.Sent.UTC().Format("15:04:05.000"), history(e))
	if !e.Cancelled.IsZero() {
		fmt.Fprintf(&text, "; cancelled after %d ms", since(e.Cancelled))
	}
	for _, h := range e.Hooks {
		fmt.Fprintf(&text, "; %s reported %s as %s after %d ms", h.Node, h.Job, h.Status, since(h.At))
	}
	for _, d := range disturbed {
		fmt.Fprintf(&text, "; case %q at %s from %d to %d ms", d.What, d.Place, since(d.From), since(d.Until))
	}
	return text.String()
}
