// Package bulk keeps the jobs of a bulk request in order while they are submitted concurrently.
//
// Each job takes the path of a single submission on its own goroutine, so the jobs wait for Valkey and for peers together. Only the
// local steps that decide their order, the stages, run one job at a time.
package bulk

import (
	"context"
	"sync"

	"github.com/aquifer-fleet/aquifer/internal/caller"
	"github.com/aquifer-fleet/aquifer/node/fault"
)

// Stage is a step of a submission that the jobs take in order. A job may skip any stage.
type Stage int

// The stages, in the order in which a job reaches them.
const (
	Identify Stage = iota + 1 // the job gets its ID
	Number                    // it gets its position in its order key
	Admit                     // it counts against the backlog limit
	Copy                      // its copy is queued for Valkey, so a crash leaves no gap in an order key
	Store                     // the store numbers it, and leaves the stage before its sync, which the jobs thus share
	Enqueue                   // it joins its tenant queue
)

// ErrHeld rejects a job that would overtake an earlier one.
var ErrHeld error = fault.New(fault.Unavailable, "not submitted, because an earlier job with its order_key must be sent again")

// Ticket is a job's position in a pipeline. A single submission has a nil Ticket, whose methods do nothing.
type Ticket struct {
	prev, next *Ticket
	orderKey   string

	ready   sync.Cond // its lock, which the pipeline's tickets share, guards the fields below
	left    Stage     // the last stage that this job has left
	cleared Stage     // the last stage that this job and all earlier ones have left
	failed  bool
}

type ticketKey struct{}

// Context returns the context under which the job must be submitted.
func (t *Ticket) Context(ctx context.Context) context.Context {
	return caller.OnNumbered(context.WithValue(ctx, ticketKey{}, t), func() { t.Leave(Store) })
}

// TicketOf returns the ticket of a submission, or nil.
func TicketOf(ctx context.Context) *Ticket {
	t, _ := ctx.Value(ticketKey{}).(*Ticket)
	return t
}

// Enter waits until all earlier jobs have left a stage. It returns ErrHeld if one with the same order key has failed.
func (t *Ticket) Enter(s Stage) error {
	if t == nil {
		return nil
	}
	t.Leave(s - 1)
	t.ready.L.Lock()
	for t.prev != nil && t.prev.cleared < s {
		t.ready.Wait()
	}
	t.ready.L.Unlock()
	if t.follows(func(earlier *Ticket) bool { return earlier.failed }) {
		return ErrHeld
	}
	return nil
}

// Leave lets the next job enter a stage and those before it.
func (t *Ticket) Leave(s Stage) { t.leave(s, false) }

// End leaves all stages. failed means that the client must send the job again.
func (t *Ticket) End(failed bool) { t.leave(Enqueue, failed) }

func (t *Ticket) leave(s Stage, failed bool) {
	if t == nil {
		return
	}
	t.ready.L.Lock()
	defer t.ready.L.Unlock()
	t.left, t.failed = max(t.left, s), t.failed || failed
	for at := t; at.next != nil; at = at.next {
		cleared := at.left
		if at.prev != nil {
			cleared = min(cleared, at.prev.cleared)
		}
		if cleared == at.cleared {
			return
		}
		at.cleared = cleared
		at.next.ready.Signal()
	}
}

// FollowsPending reports whether an earlier job with the same order key is still being submitted.
func (t *Ticket) FollowsPending() bool {
	return t.follows(func(earlier *Ticket) bool { return earlier.left < Enqueue })
}

func (t *Ticket) follows(matches func(earlier *Ticket) bool) bool {
	if t == nil || t.orderKey == "" {
		return false
	}
	t.ready.L.Lock()
	defer t.ready.L.Unlock()
	for earlier := t.prev; earlier != nil; earlier = earlier.prev {
		if earlier.orderKey == t.orderKey && matches(earlier) {
			return true
		}
	}
	return false
}
