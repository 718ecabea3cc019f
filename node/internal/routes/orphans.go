package routes

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/routes/relay"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// An orphan is the call of a client that has hung up on a route with ResumeFor. An attempt in flight goes on, and the client's
// retry takes it over. A job that waits keeps its queue position, but starts only while a retry or a reader of its response claims it.
// Resuming a response at an offset is another matter; see api/resume_at_offset.go.

// drainResumeFor limits ResumeFor on a draining node. The SDKs of OpenAI and Anthropic pause for at most 8 s before a retry.
const drainResumeFor = 10 * time.Second

// resumable reports whether the call becomes an orphan if its client hangs up.
func (w *waiter) resumable() bool {
	if !w.attached || w.route.ResumeFor == 0 {
		return false
	}
	transfer := w.client.Transfer
	mayStayOpen := w.client.WebSocket || transfer.MayStand
	return !mayStayOpen && !transfer.Web
}

// orphan keeps the call of a client that has gone for the route's ResumeFor, and cancels it then. If offer is set, a retry may take
// it over. orphan returns false if the call cannot be resumed.
func (w *waiter) orphan(ctx context.Context, offer bool) bool {
	if w.gaveUp || !w.resumable() {
		return false
	}
	w.relay.Park(w.setSuspended)
	l := w.list
	l.mu.Lock()
	defer l.mu.Unlock()
	if !offer {
		w.fingerprint = routing.Fingerprint{}
	}
	if w.progress.ended {
		w.history.waiters.Remove(w.position)
	}
	if l.orphans == nil {
		l.orphans = make(map[routing.Fingerprint][]*waiter)
	}
	l.orphans[w.fingerprint] = append(l.orphans[w.fingerprint], w)
	w.service.orphans.Add(1)
	ctx = context.WithoutCancel(ctx)
	w.expiry = time.AfterFunc(w.route.ResumeFor, func() { w.expire(ctx) })
	if w.service.isDraining() { // under the lock, so that recheckOrphans misses no orphan
		w.expiry.Reset(0)
	}
	return true
}

// setSuspended keeps an orphan's job from starting, or allows it to start again.
func (w *waiter) setSuspended(suspend bool) {
	w.service.cfg.Queue.SetSuspended(w.lane, w.id, suspend)
	l := w.list
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case suspend && w.awaitsAttempt():
		if l.unclaimed == nil {
			l.unclaimed = make(map[job.Lane]int)
		}
		l.unclaimed[w.lane]++
		w.unclaimed = true
	case !suspend && w.unclaimed:
		l.unclaimed[w.lane]--
		w.unclaimed = false
		if l.unclaimed[w.lane] == 0 {
			delete(l.unclaimed, w.lane)
		}
	}
}

// awaitsAttempt reports whether the call's job is neither running nor finished. The caller holds waitlist.mu.
func (w *waiter) awaitsAttempt() bool { return w.began.IsZero() && !w.progress.ended }

// jobsAhead returns how many jobs may start before w's, which has found backlog jobs in its tenant queue, including itself.
func (w *waiter) jobsAhead(backlog int) int {
	if backlog <= 1 {
		return 0
	}
	w.list.mu.Lock()
	defer w.list.mu.Unlock()
	return max(backlog-1-w.list.unclaimed[w.lane], 0)
}

// expire cancels an orphan's job, unless a client has read its response within ResumeFor.
func (w *waiter) expire(ctx context.Context) {
	unattended, inFlight := w.relay.Unattended(), w.relay.State().InFlight
	l := w.list
	l.mu.Lock()
	if w.expiry == nil { // a retry has taken it over
		l.mu.Unlock()
		return
	}
	if left := w.orphanTime(inFlight || w.progress.ended) - unattended; left > 0 {
		w.expiry.Reset(left)
		l.mu.Unlock()
		return
	}
	l.removeOrphan(w)
	defer w.service.orphans.Add(-1)
	ended := w.progress.ended
	l.mu.Unlock()

	abandoned := !ended && unattended > 0
	if abandoned && inFlight {
		w.hangUp(ctx)
		return
	}
	w.unregister()
	if abandoned {
		w.service.cancel(ctx, w.id, job.ReasonCancelled)
	}
	w.relay.Leave() // last, because it ends the suspension
}

// orphanTime returns how long an orphan is kept. A draining node keeps only a call that it has sent and that a retry may
// take over. The caller holds waitlist.mu.
func (w *waiter) orphanTime(sent bool) time.Duration {
	switch {
	case !w.service.isDraining():
		return w.route.ResumeFor
	case sent && w.fingerprint != routing.Fingerprint{}:
		return min(w.route.ResumeFor, drainResumeFor)
	}
	return 0
}

// HasOrphans reports whether a call awaits its client's retry, or is being cancelled for lack of one.
func (s *Service) HasOrphans() bool { return s.orphans.Load() > 0 }

// HasOrphanOf reports whether a retry would find its first try on this node.
func (s *Service) HasOrphanOf(route *routing.Route, q *job.Request) bool {
	if !s.HasOrphans() {
		return false
	}
	l, fingerprint := s.waitlists.of(cmp.Or(route.URL, route.Pool)), routing.FingerprintOf(q)
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.orphans[fingerprint]) > 0
}

// removeOrphan ends w's time as an orphan. The caller holds l.mu.
func (l *waitlist) removeOrphan(w *waiter) {
	w.expiry.Stop()
	w.expiry = nil
	rest := slices.DeleteFunc(l.orphans[w.fingerprint], func(other *waiter) bool { return other == w })
	if len(rest) == 0 {
		delete(l.orphans, w.fingerprint)
		return
	}
	l.orphans[w.fingerprint] = rest
}

// recheckOrphans applies the orphanTime of a node that has begun to drain.
func (l *waitlist) recheckOrphans() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, orphans := range l.orphans {
		for _, w := range orphans {
			w.expiry.Reset(0)
		}
	}
}

// claimOrphan removes and returns the oldest orphan with a fingerprint, or returns nil.
func (l *waitlist) claimOrphan(f routing.Fingerprint) *waiter {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.orphans[f]) == 0 {
		return nil
	}
	oldest := l.orphans[f][0]
	l.removeOrphan(oldest)
	return oldest
}

// takeOver makes w the client of the oldest orphan with its fingerprint, in that orphan's place. It returns the job's response if
// the job has ended. ok is false if there is no orphan, or if its call has failed in a way that the SDK would retry.
func (w *waiter) takeOver(ctx context.Context) (_ *relay.Response, ok bool) {
	old := w.list.claimOrphan(w.fingerprint)
	if old == nil {
		return nil, false
	}
	w.service.orphans.Add(-1)
	defer old.relay.Leave()
	defer old.unregister()
	var resp *relay.Response
	held, err := w.service.cfg.Store.Get(context.WithoutCancel(ctx), old.id)
	if err == nil {
		resp, err = w.join(ctx, held)
	}
	serverError := resp != nil && resp.Status >= http.StatusInternalServerError
	if err != nil || serverError {
		w.relay.Leave()
		return nil, false
	}
	w.list.mu.Lock()
	defer w.list.mu.Unlock()
	w.history.waiters.MoveAfter(w.position, old.position)
	w.ahead = old.ahead
	w.client.SignatureExpiry = old.client.SignatureExpiry // the job keeps the first try's headers
	return resp, true
}
