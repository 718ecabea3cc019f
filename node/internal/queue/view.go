package queue

import (
	"cmp"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/hold"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// View is a snapshot of a target, for display to operators.
type View struct {
	Target   string // scheme://host[:port]
	Paused   bool
	Limits   pace.Limits
	Meter    pace.MeterView
	Breaker  pace.Breaker
	Backlog  int // unfinished jobs, in memory or on disk
	InFlight int // concurrency slots in use
	Lanes    int // tenant queues with unfinished jobs
	// LastUsed is when a request last started or ended, or zero if none has.
	LastUsed time.Time
	// Held is zero unless work waits because the target, or one of its paths, is down.
	Held hold.Period
}

// LaneView is a snapshot of a tenant queue, with all its priorities.
type LaneView struct {
	Tenant  job.Tenant
	Backlog int // unfinished jobs
	// OwnRate is the rate to which the tenant's own failures have throttled it, or 0 if it is not throttled.
	OwnRate float64
	// CoolsUntil is the end of the tenant's Retry-After pause, or zero if there is none.
	CoolsUntil time.Time
}

// Views returns all known targets, sorted by name. It includes idle targets that have not been pruned.
func (q *Queue) Views() []View {
	var all []View
	q.each(func(t *target) { all = append(all, t.view(time.Now())) })
	slices.SortFunc(all, func(a, b View) int { return cmp.Compare(a.Target, b.Target) })
	return all
}

// Largest returns the top targets with the largest backlogs, of those that keep accepts, and how many it has accepted.
// Ties go to the first host and name. Only the returned targets cost a snapshot.
func (q *Queue) Largest(top int, keep func(name, host string) bool) (views []View, total int) {
	type ranked struct {
		*target
		backlog int
	}
	order := func(a, b ranked) int {
		return cmp.Or(cmp.Compare(b.backlog, a.backlog), cmp.Compare(a.host, b.host), cmp.Compare(a.name, b.name))
	}
	var best []ranked
	q.each(func(t *target) {
		if !keep(t.name, t.host) {
			return
		}
		total++
		t.mu.Lock()
		r := ranked{t, t.backlog}
		t.mu.Unlock()
		if total/2 > top && order(r, best[top-1]) > 0 { // best has been cut, so top targets rank before this one
			return
		}
		if best = append(best, r); len(best)/2 >= top {
			slices.SortFunc(best, order)
			best = best[:top]
		}
	})
	slices.SortFunc(best, order)
	for _, r := range best[:min(len(best), top)] {
		views = append(views, r.view(time.Now()))
	}
	return views, total
}

// View returns a target and its tenant queues, largest backlog first. most limits the number of queues. View returns false if
// the target is unknown.
func (q *Queue) View(name string, most int) (View, []LaneView, bool) {
	t := q.find(name)
	if t == nil {
		return View{}, nil, false
	}
	v := t.view(time.Now())
	return v, t.tenantViews(most), true
}

func (t *target) view(now time.Time) View {
	t.mu.Lock()
	defer t.mu.Unlock()
	b := t.pace.Budget()
	limits := b.Limits(now)
	limits.MaxBacklog, _ = t.maxBacklog(now)
	return View{
		Target: t.name, Paused: t.paused, Limits: limits, Meter: t.pace.MeterView(now), Breaker: *b.Breaker(),
		Backlog: t.backlog, InFlight: b.InFlight(), Lanes: t.active, LastUsed: b.LastUsed(), Held: t.heldPeriod(now),
	}
}

func (t *target) tenantViews(most int) []LaneView {
	if most == 0 {
		return []LaneView{}
	}
	t.mu.Lock()
	all := make([]LaneView, 0, len(t.tenantQueues))
	for l := range t.branches {
		name := l.countedAs()
		for s := range l.branch {
			if s.tenant.Name().Priority == job.PriorityNormal {
				name = s.tenant
			}
		}
		all = append(all, LaneView{name, l.flowBacklog(), l.flow().OwnRate(), l.flow().CoolsUntil()})
	}
	t.mu.Unlock()
	slices.SortFunc(all, func(a, b LaneView) int {
		return cmp.Or(cmp.Compare(b.Backlog, a.Backlog), slices.Compare(a.Tenant[:], b.Tenant[:]))
	})
	return all[:min(most, len(all))]
}

// AccountQueue reports whether a target asked for a separate queue for each tenant. ok is false if the target has sent no such
// hint.
func (q *Queue) AccountQueue(name string) (own, ok bool) {
	t := q.find(name)
	if t == nil {
		return false, false
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	h := t.pace.Budget().AccountQueue()
	return h.Value, h.Given()
}

// HintsPerTenant reports whether a target's hints pace only the tenant queue that received them.
func (q *Queue) HintsPerTenant(name string) bool {
	t := q.lock(name)
	defer t.mu.Unlock()
	return t.pace.Budget().HintsPerTenant()
}
