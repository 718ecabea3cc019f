package queue

import (
	"context"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/hostlimit"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
)

// A target whose host has limits of its own (pace.Settings.HostWide) shares them with the host's other senders. Each
// job then takes a ticket from the host's limiter together with its slot, and both end together.

// followHostLimit connects the target to its host's limiter, once the host has such limits.
func (t *target) followHostLimit() {
	if t.sender != nil || t.settings.HostWide == (pace.HostWide{}) {
		return
	}
	if limiter := t.q.cfg.HostLimits.For(t.host); limiter != nil {
		t.sender = limiter.NewSender(t.wake)
	}
}

// wake starts the jobs that the host's limiter has refused.
func (t *target) wake() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.schedule(time.Now())
}

// takeTicket reports whether the host's limits let a job of l start. If not, the target is scheduled again when they
// may.
func (t *target) takeTicket(l *tenantQueue, now time.Time) (_ *hostlimit.Ticket, ok bool) {
	r := hostlimit.Request{ClientWaits: l.holdsCalls, Slotless: l.ownFlow.Slotless}
	ticket, wait := t.sender.Take(r, now)
	if wait.Reason == pace.NoWait {
		return ticket, true
	}
	t.pace.RecordHostWait(wait, now)
	if r.Slotless {
		t.arm(now, wait.For)
	}
	return nil, false
}

// AwaitHost waits until the limits of a target's host allow a direct attempt. It returns nil if ctx ends first, or if
// the host has no such limits. The caller must pass the ticket to Direct or cancel it.
func (q *Queue) AwaitHost(ctx context.Context, target string) *hostlimit.Ticket {
	t := q.lock(target)
	limiter := t.sender.Limiter()
	t.mu.Unlock()
	if limiter == nil {
		return nil
	}
	return limiter.Await(ctx)
}

// manyHeldJobs is a backlog of 10 s at the default rate. A shorter one is not worth a warning.
const manyHeldJobs = 20

// logHeldJobs logs once why the jobs for a route's host are slower than its calls.
func (t *target) logHeldJobs() {
	if t.loggedHeldJobs || !t.pace.HoldsJobs() || t.backlog < manyHeldJobs {
		return
	}
	t.loggedHeldJobs = true
	t.q.cfg.Logger.Warn("jobs wait for a default limit, which a route does not raise",
		"remedy", "set rps and max_concurrent under upstreams", "host", t.host)
}
