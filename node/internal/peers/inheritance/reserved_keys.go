package inheritance

import (
	"context"
	"time"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/cborcodec"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// reservations has the idempotency keys and order keys of the held jobs that the node may yet inherit. A new job must neither repeat
// nor overtake those. A clone reserves none, because its original does. It is immutable once Open has returned.
type reservations struct {
	keys   map[job.KeyHash]bool
	orders map[job.OrderHash]bool
	groups map[job.GroupHash]bool
}

func decode(page []store.Pair) ([]store.Handed, error) {
	work := make([]store.Handed, len(page))
	for i, pair := range page {
		if err := cborcodec.Decode(pair.Value, &work[i]); err != nil {
			return nil, err
		}
	}
	return work, nil
}

// reserve adds the keys of a page. Peers then ask this node about them.
func (h *Heir) reserve(ctx context.Context, page []store.Pair) error {
	work, err := decode(page)
	h.reserved.CompareAndSwap(nil, &reservations{
		make(map[job.KeyHash]bool), make(map[job.OrderHash]bool), make(map[job.GroupHash]bool),
	})
	r := h.reserved.Load()
	for _, w := range work {
		if w.Snapshot().KeyHold(time.Now().UnixMilli()) != job.KeyFree {
			r.keys[w.Job.Request.Key().Hash()] = true
		}
		if w.Job.Request.Ordered() && !w.State.Phase().Ended() {
			r.orders[w.Job.Request.OrderHash()] = true
		}
		if q := &w.Job.Request; q.Group != "" {
			r.groups[job.HashGroup(q.UserID, q.Group)] = true
		}
	}
	if h.Cluster != nil {
		h.Announce(ctx, work)
	}
	return err
}

// HoldsKey reports whether a job that the node may inherit has an idempotency key.
func (h *Heir) HoldsKey(key job.Key) bool {
	r := h.reserved.Load()
	return r != nil && r.keys[key.Hash()]
}

// HoldsOrder is HoldsKey for an order key.
func (h *Heir) HoldsOrder(key job.OrderHash) bool {
	r := h.reserved.Load()
	return r != nil && r.orders[key]
}

// HoldsGroup reports whether a held job is a member of a group. h may be nil.
func (h *Heir) HoldsGroup(group job.GroupHash) bool {
	if h == nil {
		return false
	}
	r := h.reserved.Load()
	return r != nil && r.groups[group]
}

// CheckRequest returns a fault if a new job would repeat or overtake a held one. h may be nil.
func (h *Heir) CheckRequest(q *job.Request) error {
	switch {
	case h == nil || h.reserved.Load() == nil:
	case h.HoldsKey(q.Key()):
		return h.heldFault("idempotent_key")
	case q.Ordered() && h.HoldsOrder(q.OrderHash()):
		return h.heldFault("order_key")
	}
	return nil
}

func (h *Heir) heldFault(field string) error {
	detail := "a job with this " + field + " is held until node " + h.Self.ID + " adopts it; that node's log says why"
	return &fault.Error{Kind: fault.Unavailable, Detail: detail, RetryAfter: time.Second}
}
