package queue

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// Standing is a waiting job's queue position and the reason for its wait.
type Standing struct {
	// Position is the job's position in its tenant queue, starting at 1. It includes the tenant's jobs of other priorities that
	// start first. MaxPosition means that position or any later one.
	Position int
	// ETA is the estimated time until the job starts, based on the current rate and fair queueing. MaxPosition does not cap it.
	ETA time.Duration
	// For is the main reason for the wait.
	For pace.Reason
	// Since is when the job began to wait, or zero if that is unknown.
	Since time.Time
}

// MaxPosition caps the reported queue position. Positions are reported repeatedly, and each report has to count the entries
// ahead on disk.
const MaxPosition = 1000

// Standing returns a job's position in its tenant queue. It returns false if the job is not waiting there.
func (q *Queue) Standing(ctx context.Context, e job.Entry) (Standing, bool, error) {
	n, after, ok := q.ahead(e)
	if !ok {
		return Standing{}, false, nil
	}
	if room := MaxPosition - 1 - n; after != 0 && room > 0 {
		more, err := q.cfg.Backlog.Ahead(ctx, q.cfg.Line, e.Lane, after, e.Order, room)
		if err != nil {
			return Standing{}, false, err
		}
		n += more
	}
	s, ok := q.estimate(e, n)
	return s, ok, nil
}

// ahead returns the number of jobs in the window that precede a waiting job. If the job is only on disk, the caller must also
// count the stored entries between after and the job.
func (q *Queue) ahead(e job.Entry) (n int, after job.Order, ok bool) {
	t := q.find(e.Lane.Target)
	if t == nil {
		return 0, 0, false
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	l, p := t.findQueue(e.Lane.Tenant), t.present[e.ID]
	switch {
	case l == nil:
		return 0, 0, false
	case p != nil && p.order != e.Order:
		return 0, 0, false
	case p != nil && p.state == ordering:
		return len(l.window) + p.plain.Position(MaxPosition), 0, true
	case p != nil && p.state == suspended:
		n, _ = slices.BinarySearchFunc(l.window, p.order, func(other *Place, o job.Order) int { return cmp.Compare(other.order, o) })
		return n + l.heldAhead(p.order), 0, true
	case p != nil:
		n = slices.Index(l.window, p)
		return max(n, 0) + l.heldAhead(p.order), 0, n >= 0
	default:
		return len(l.window) + int(l.heldForOutage), l.high, l.more && e.Order > l.high
	}
}

// estimate returns the position, wait reason and ETA of a job that has n jobs ahead of it in its tenant queue. It returns false
// if the tenant queue no longer exists.
func (q *Queue) estimate(e job.Entry, n int) (Standing, bool) {
	t := q.find(e.Lane.Target)
	if t == nil {
		return Standing{}, false
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	l := t.findQueue(e.Lane.Tenant)
	if l == nil {
		return Standing{}, false
	}
	if n >= MaxPosition-1 && e.Order > l.high { // the count on disk has stopped early
		n = max(n, len(l.window)+l.onDisk.before(e.Order))
	}
	n = l.aheadInOrder(e.ID, n, time.Now())
	first, considered := l.otherPriorities(n)
	others := t.backlog - int(l.backlog) - considered - t.pace.Budget().InFlight()
	w := t.pace.PricedETA(l.flow(), l.likelyPrice(e.ID), n+first, others, time.Now())
	s := Standing{Position: min(n+first+1, MaxPosition), ETA: w.For, For: w.Reason}
	if t.isHeld(e.ID) {
		s.For = pace.WaitPromptCache
	}
	if t.paused || q.run.Load() == nil {
		s.For = pace.WaitNotReady
	}
	if p := t.present[e.ID]; p != nil && p.since != 0 {
		s.Since = q.epoch.Add(p.since)
	}
	return s, true
}
