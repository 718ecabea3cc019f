package ordering

import (
	"bytes"
	"cmp"
	"context"
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
)

// movingFor is how long Part reports a move. It outlasts any search that began before the move.
const movingFor = 10 * time.Second

// Position is a job's place within its order key. Two nodes may choose the same Seq, so the ID breaks ties.
type Position struct {
	Seq uint64   `json:"seq"`
	ID  [16]byte `json:"id"`
}

// Before reports whether p is earlier than other. A nil p stands for no job, and is before nothing.
func (p *Position) Before(other Position) bool {
	return p != nil && cmp.Or(cmp.Compare(p.Seq, other.Seq), bytes.Compare(p.ID[:], other.ID[:])) < 0
}

// Part describes the unfinished jobs of an order key in one or more places. Nodes exchange it as JSON.
type Part struct {
	Span
	// First is nil if there is no job. Its ID is zero for a job that is being stored, and all of it for an unconfirmed outcome.
	First *Position `json:"first,omitempty"`
	// Holder is the change log that will show when First ends or moves. It is zero for a copy.
	Holder Cursor `json:"holder,omitzero"`
	// MayMove means that a job may have just gone to another node.
	MayMove bool `json:"may_move,omitempty"`
}

// Add adds the jobs of another place.
func (p *Part) Add(other Part) {
	p.Jobs += other.Jobs
	p.MayMove = p.MayMove || other.MayMove
	p.extend(other.LastSeq, other.ExecuteAfter)
	if p.First == nil || other.First.Before(*p.First) {
		p.First, p.Holder = other.First, other.Holder
	} else if other.First != nil && *other.First == *p.First {
		p.Holder = cmp.Or(p.Holder, other.Holder)
	}
}

// Part returns this node's jobs of a key, for a peer that is about to release the job with the number seq. A submission that is in
// progress and has no number yet gets a higher one.
func (s *Sequencer) Part(ctx context.Context, hash job.OrderHash, seq uint64) (part Part, _ error) {
	s.mu.Lock()
	k := s.keys[hash]
	part.MayMove = k != nil || time.Since(s.movedAt) < movingFor
	if k == nil {
		s.mu.Unlock()
		return part, nil
	}
	k.extend(seq, 0)
	part.Span, k.awaited = k.Span, true
	cursor := Cursor{Node: s.NodeID, Next: s.changes.next}
	if len(k.inserting) > 0 {
		part.First = &Position{Seq: k.inserting[0]}
	}
	from := k.firstSeq
	if k.moved {
		from = 0
	}
	s.mu.Unlock()

	// A job is inserted, is in the index, and then has an unconfirmed outcome. Reads in that order cannot miss it.
	entries, err := s.Store.Ordered(ctx, hash, from, 1)
	for _, e := range entries {
		part.Add(Part{First: &Position{Seq: e.Seq, ID: e.ID}, Holder: cursor})
	}
	s.update(func() {
		if k.finishing > 0 || len(k.ended) > 0 {
			part.First, part.Holder = new(Position), Cursor{}
		}
		// The peer may have just finished the job that this node waits for. Only the earlier side wakes, so two nodes cannot loop.
		if k.retry != nil && !k.watching && len(entries) > 0 && entries[0].Seq < seq {
			s.wakeIn(&s.background, k)
		}
	})
	return part, err
}
