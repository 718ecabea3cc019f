package queue

import (
	"time"

	"github.com/aquifer-fleet/aquifer/internal/kinds"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// Guest is a web request in the queue. It is scheduled like a job, but makes its attempts on its own goroutine, and its tenant queue is
// wholly in memory (job.Tenant.InMemory). That goroutine owns the Guest, and must call Leave.
type Guest struct {
	q       *Queue
	entry   job.Entry
	place   *Place // the latest
	permits chan *Turn
	plain   *plainCall // of the latest attempt; may be nil
	// verdict is that of the latest attempt. It is Unsent while the guest waits for a permit.
	verdict Verdict
}

// Enter is Push for a web request, which gets its permit at once if the target has room.
func (p *Place) Enter(e job.Entry, s *job.Snapshot) *Guest {
	g := &Guest{q: p.tenantQueue.target.q, permits: make(chan *Turn, 1)}
	g.enter(p, e, s)
	return g
}

// Requeue queues a guest whose latest attempt has ended with Waits.
func (g *Guest) Requeue(e job.Entry, s *job.Snapshot) { g.enter(g.q.Resume(e.Lane, e.ID), e, s) }

func (g *Guest) enter(p *Place, e job.Entry, s *job.Snapshot) {
	g.entry, g.place, g.verdict = e, p, Unsent
	p.permits, p.earlier = g.permits, g.plain
	if !p.Start(e, s, nil) {
		p.Push(e, s)
	}
}

// Permits delivers the guest's permit. The receiver must call Done when its attempt has ended.
func (g *Guest) Permits() <-chan *Turn { return g.permits }

// Done ends a permit, as the return of Runner.Run does.
func (g *Guest) Done(turn *Turn, v Verdict) {
	g.verdict, g.plain = v, turn.place.plain
	turn.place.tenantQueue.target.endPermit(turn, v)
	g.q.working.Done()
}

// Leave removes the guest from the queue and the backlog, unless it has left already.
func (g *Guest) Leave() {
	switch {
	case g.verdict == Ended:
	case g.verdict == Waits || g.q.Withdraw(g.entry):
		g.verdict = Ended
		g.q.Gone(g.entry.Lane, g.entry.ID)
	default: // a permit has just been issued
		turn := <-g.permits
		turn.place.tenantQueue.target.cancelSend(turn)
		g.Done(turn, Ended)
	}
}

// Cost returns the kind of a request that has left the queue, and the time that it has cost the backend. A long poll costs none. The kind
// is nil if the request has needed no slot.
func (g *Guest) Cost() (*kinds.Kind, time.Duration) {
	t := g.place.tenantQueue.target
	t.mu.Lock()
	defer t.mu.Unlock()
	c := g.place.plain
	if c == nil {
		return nil, 0
	}
	return t.plain.kinds.Of(&c.atLimit.URL), c.work
}
