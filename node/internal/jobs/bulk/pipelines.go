package bulk

import (
	"slices"
	"sync"

	"github.com/aquifer-fleet/aquifer/node/job"
)

// Pipelines tracks a node's open pipelines. A job locks its idempotency key while it waits for earlier jobs, so two pipelines with the
// same keys in a different order would deadlock. The zero value is ready for concurrent use.
type Pipelines struct {
	mu   sync.Mutex
	keys map[job.Key]chan struct{} // closed with the key's pipeline
}

// Open waits until no other pipeline has an idempotency key of the requests, which must be one user's. It returns a ticket for each
// request, or nil for one that repeats an earlier request's idempotency key. The caller must call done after the submissions.
func (p *Pipelines) Open(requests []*job.Request) (tickets []*Ticket, done func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	inUse := func(q *job.Request) bool { return p.keys[q.Key()] != nil }
	for i := slices.IndexFunc(requests, inUse); i >= 0; i = slices.IndexFunc(requests, inUse) {
		other := p.keys[requests[i].Key()]
		p.mu.Unlock()
		<-other
		p.mu.Lock()
	}
	if p.keys == nil {
		p.keys = make(map[job.Key]chan struct{})
	}
	tickets = make([]*Ticket, len(requests))
	closed, lock := make(chan struct{}), new(sync.Mutex)
	var last *Ticket
	for i, q := range requests {
		if inUse(q) {
			continue
		}
		p.keys[q.Key()] = closed
		tickets[i] = &Ticket{prev: last, orderKey: q.OrderKey, ready: sync.Cond{L: lock}}
		if last != nil {
			last.next = tickets[i]
		}
		last = tickets[i]
	}
	return tickets, func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		for _, q := range requests {
			delete(p.keys, q.Key())
		}
		close(closed)
	}
}
