package store

import (
	"context"
	"iter"
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
)

// HandOff moves unfinished work from one node's store to another's. At most one of the two nodes may run a job at any moment, even
// if either crashes.
//
// The sender first calls Offer, which removes the work from its queues so that the sender cannot run it. The sender then transmits
// the work, and the peer calls Adopt. Finally the sender calls Forget for the jobs that the peer has, and Keep for the rest. While
// the outcome is unknown, the peer may have the work. The sender must then neither call Keep nor offer the work to another peer,
// even after a crash. Offering it to the same peer again is safe.
//
// Each handoff increments the job's Moves, which serves as the version of a copy. A store returns the verdict Held if it has, or
// has recently handed off, a copy that is at least as new as the incoming one.
type HandOff interface {
	// Unfinished iterates over the work that can be offered: waiting jobs, and ended jobs with a pending webhook delivery. It
	// skips jobs that have an open attempt or are already offered.
	Unfinished(ctx context.Context) iter.Seq2[Handed, error]
	// Offer marks work as offered to a peer, removes it from its queue or the retry schedule, and returns the work that it marked.
	// It skips work that has moved since Unfinished returned it, has an open attempt or is already offered. The change is synced
	// to disk before Offer returns, in every configuration. Every transition of an offered job returns ErrStale.
	Offer(ctx context.Context, peer string, work []Handed) ([]Handed, error)
	// Offers iterates over all offered work, for all peers.
	Offers(ctx context.Context) iter.Seq2[Offered, error]
	// Keep cancels offers to a peer and restores the work to its previous position. The work must come from Offer or Offers. Keep
	// skips work that is not offered to that peer, or is offered as a newer copy. It returns the work that is now in its previous
	// position, including work that an earlier call restored.
	Keep(ctx context.Context, peer string, work []Handed) ([]Handed, error)
	// Forget deletes offered jobs once the peer has them. The work must come from Offer or Offers. Forget leaves a tombstone for
	// each job, which lasts for at least LeftFor. It skips the same work as Keep.
	Forget(ctx context.Context, peer string, work []Handed) error

	// Judge is a dry run of Adopt. It returns the verdicts and changes nothing.
	Judge(ctx context.Context, work []Handed) ([]Adoption, error)
	// Adopt inserts jobs from another store under their existing IDs, at the tails of their tenant queues or in the retry
	// schedule. The results are in the same order as work. All jobs are inserted atomically and synced to disk before Adopt
	// returns, in every configuration. On a full disk, Adopt returns ErrFull immediately.
	Adopt(ctx context.Context, work []Handed) ([]Adoption, error)
}

// LeftFor is the minimum lifetime of the tombstone that a store keeps for a job that it has handed off. A sender that crashes may
// send a job twice. The tombstone lets the receiver detect the duplicate, even if it has passed the job to a third node.
const LeftFor = 48 * time.Hour

// Handed is the copy of a job that a handoff transfers. Its Moves is one more than that of the sender's job. Its sequence numbers
// (the Order fields) belong to the sender's store and mean nothing to the receiver.
type Handed struct {
	Job     *job.Job    `cbor:"1,keyasint"`
	State   job.State   `cbor:"2,keyasint"`
	Webhook job.Webhook `cbor:"3,keyasint"`
	// Payload is the full response body for the pending webhook delivery if State.Result is truncated, or of a result
	// that is kept whole. Otherwise it is nil.
	Payload []byte `cbor:"4,keyasint,omitempty"`
}

// NewHanded returns the handoff copy of a job, with Moves incremented.
func NewHanded(s job.Snapshot, payload []byte) Handed {
	j := *s.Job
	j.Moves++
	return Handed{Job: &j, State: s.State, Webhook: s.Webhook, Payload: payload}
}

// Snapshot returns the copy as a job snapshot.
func (h Handed) Snapshot() job.Snapshot {
	return job.Snapshot{Job: h.Job, State: h.State, Webhook: h.Webhook}
}

// Finished reports whether the job has ended and has no pending webhook, so that no work is left.
func (h Handed) Finished() bool {
	return h.State.Phase().Ended() && h.Webhook.State != job.WebhookPending
}

// Line returns the queue kind of the remaining work: webhook deliveries if the job has ended, and jobs otherwise.
func (h Handed) Line() job.Line {
	if h.State.Phase().Ended() {
		return job.Deliveries
	}
	return job.Calls
}

// Place returns the work's queue entry in the sender's store. The entry's Order is 0 while the work waits in the retry schedule.
func (h Handed) Place() job.Entry {
	if h.Line() == job.Deliveries {
		return job.Entry{Lane: h.Job.WebhookLane(), Order: h.Webhook.Order, ID: h.Job.ID}
	}
	return job.Entry{Lane: h.Job.Lane(), Order: h.State.Order, ID: h.Job.ID}
}

// DueAt returns the time of the scheduled retry in Unix ms, or 0 while the work is in a tenant queue.
func (h Handed) DueAt() int64 {
	if h.Line() == job.Deliveries {
		return h.Webhook.DueAt
	}
	return h.State.DueAt
}

// Stands reports whether now, the sender's current snapshot, has the same version and position as when h was created.
func (h Handed) Stands(now job.Snapshot) bool {
	return now.Job.Moves == h.Job.Moves-1 && h.SamePlace(now)
}

// SamePlace reports whether now has the same queue entry or retry time as when h was created.
func (h Handed) SamePlace(now job.Snapshot) bool {
	other := Handed{Job: now.Job, State: now.State, Webhook: now.Webhook}
	return h.Line() == other.Line() && h.Place() == other.Place() && h.DueAt() == other.DueAt()
}

// Offered is work that was offered to a peer.
type Offered struct {
	Peer string
	Handed
}

// Adoption is the result of Adopt or Judge for one job.
type Adoption struct {
	Verdict Verdict
	// Entry is the queue entry of an adopted job, and zero for any other verdict. Its Order is 0 if the job went into the retry
	// schedule.
	Entry job.Entry
}

// Verdict says whether a store adopted a job, and if not, why.
type Verdict uint8

const (
	// Adopted means that the store has inserted the job.
	Adopted Verdict = 1
	// Held means that the store has this copy of the job or a newer one, or had one and handed it off.
	Held Verdict = 2
	// Taken means that another job in the store has the same idempotency key. If one of the two gives way to the other
	// (job.Snapshot.GivesWayTo), the store instead keeps both, and the key maps to the other.
	Taken Verdict = 3
	// Unsettled means that the store has an older copy of the job that it cannot replace yet.
	Unsettled Verdict = 4
)

// String returns the verdict's name in logs.
func (v Verdict) String() string {
	switch v {
	case Adopted:
		return "adopted"
	case Held:
		return "held"
	case Taken:
		return "taken"
	case Unsettled:
		return "unsettled"
	default:
		return "unknown"
	}
}

// Weigh returns the verdict for an incoming copy of a job, whose Moves is moves. here is the local copy, or nil. offered says
// whether the local copy is offered to a peer. left is the Moves in the job's tombstone, or 0 without a tombstone. Adopted means
// that the incoming copy may be inserted and replaces the local copy.
//
// The verdict is Held only if the store has or had a copy at least as new, so the newest copy is never discarded. A copy that
// returns from the peer to which the local copy was offered is two moves ahead, because it was handed off twice.
func Weigh(moves int, here *job.Job, offered bool, left int) Verdict {
	switch {
	case left >= moves, here != nil && here.Moves >= moves:
		return Held
	case here == nil, offered && moves >= here.Moves+2:
		return Adopted
	default:
		return Unsettled
	}
}
