package holder

import (
	"bytes"
	"context"
	"errors"

	"github.com/aquifer-fleet/aquifer/node/internal/peers/replication"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// errLate rejects a batch that has arrived after a later one.
var errLate = errors.New("a later batch has been applied")

// write applies a ward's batch.
func (s *copyStore) write(ctx context.Context, node string, b replication.Batch) ([]replication.Outcome, error) {
	outcomes := make([]replication.Outcome, len(b.Writes))
	err := s.change(ctx, node, func(c *change) (err error) {
		if b.Writer > replication.Updater || c.Token != b.Token || c.Counters[b.Writer] < b.After {
			return replication.ErrNoLease
		}
		if c.Counters[b.Writer] >= b.Counter {
			return errLate
		}
		c.Counters[b.Writer] = b.Counter
		before, free := c.Bytes, s.free()
		for i, w := range b.Writes {
			if outcomes[i], err = c.apply(w, free-(c.Bytes-before), s.historyReserve()); err != nil {
				return err
			}
		}
		return nil
	})
	return outcomes, err
}

// apply makes one write. free is the room that is left, of which finished jobs must leave the reserve.
func (c *change) apply(w replication.Write, free, reserve int64) (replication.Outcome, error) {
	old, err := c.entry(w.ID)
	if err != nil {
		return "", err
	}
	switch w.Op {
	case replication.OpCheck:
		if old == nil {
			return replication.OutcomeMissing, nil
		}
		return replication.OutcomeOK, nil
	case replication.OpDelete, replication.OpDiscard:
		return c.delete(w, old)
	case replication.OpAdd:
		if old != nil {
			return replication.OutcomeOK, nil
		}
		w.Payload = nil
	case replication.OpSet, replication.OpPut:
		if foreign, err := c.isForeign(w, old); foreign || err != nil {
			return replication.OutcomeForeign, err
		}
	default:
		return "", errors.ErrUnsupported
	}
	finished, size := w.Keep > 0, int64(w.Size())
	if finished {
		free -= reserve
	}
	switch {
	case old == nil && finished && size > free:
		c.Partial = true
		return replication.OutcomeOK, nil
	case old == nil && size > free:
		return replication.OutcomeFull, nil
	case w.Op == replication.OpSet && (old == nil || (len(w.Payload) > 0 && old.Sizes[2] == 0)):
		return replication.OutcomeMissing, nil
	case w.Op == replication.OpPut && finished && len(w.Payload) > 0 && size > free:
		w.Payload = nil // the outcome must replace the older copy, or the job would run again
	}
	return replication.OutcomeOK, c.store(w, old)
}

func (c *change) delete(w replication.Write, old *entry) (replication.Outcome, error) {
	switch {
	case old == nil:
		return replication.OutcomeOK, nil
	case w.Op == replication.OpDelete && c.inInbox(old):
		return replication.OutcomeForeign, nil
	}
	return replication.OutcomeOK, c.remove(w.ID, old)
}

// isForeign reports whether the ward must drop its job instead of writing it. old may be nil.
func (c *change) isForeign(w replication.Write, old *entry) (bool, error) {
	listed, err := c.takenAs(w.ID)
	switch {
	case err != nil:
		return false, err
	case listed > w.Moves:
		return true, nil
	case w.Keep == replication.KeepQueued && old != nil && old.ended() && old.Generation < c.Generation && w.Moves <= old.Moves:
		// The job has ended, but the ward's store is older, as after a restore. It drops the job and adopts the copy.
		_, err := c.markTaken(w.ID, old)
		return true, err
	}
	return false, nil
}

// store writes the parts of a copy. old may be nil, unless the operation is OpSet.
func (c *change) store(w replication.Write, old *entry) error {
	e := entry{Key: w.Key}
	if old != nil {
		e = *old
	}
	e.Moves, e.Generation, e.ExpiresAt = w.Moves, c.Generation, w.Keep
	if w.Keep > 0 {
		e.ExpiresAt += c.now
	}
	whole := w.Op != replication.OpSet
	if whole || len(w.Job) > 0 {
		c.deletes = c.deletes || (e.Sizes[0] > 0 && e.Sizes[0] != len(w.Job)) // its credentials have gone
		c.setPart(kindJob, w.ID, w.Job, &e.Sizes[0])
	}
	c.setPart(kindState, w.ID, w.State, &e.Sizes[1])
	if whole || len(w.Payload) == 0 {
		c.setPart(kindPayload, w.ID, w.Payload, &e.Sizes[2])
	}
	if whole && w.Key != "" {
		e.Key = w.Key
		if err := c.claimKey(w); err != nil {
			return err
		}
	}
	c.setEntry(w.ID, old, &e)
	return nil
}

// setPart writes or deletes one value of a copy, and updates its size.
func (c *change) setPart(kind byte, id job.ID, value []byte, size *int) {
	if len(value) > 0 {
		_ = c.batch.Set(c.key(kind, id), value, nil)
	} else if *size > 0 {
		_ = c.batch.Delete(c.key(kind, id), nil)
		c.deletes = true
	}
	*size = len(value)
}

// claimKey gives an idempotency key to a job, unless a later one has it. A new job is the latest.
func (c *change) claimKey(w replication.Write) error {
	if w.Op != replication.OpAdd {
		owner, err := c.ownerOf(w.Key)
		if err != nil || bytes.Compare(owner[:], w.ID[:]) >= 0 {
			return err
		}
	}
	c.setOwner(w.Key, w.ID)
	return nil
}

// clearTaken removes entries from a ward's taken list, unless their versions have changed.
func (s *copyStore) clearTaken(ctx context.Context, node string, entries []replication.Version) error {
	return s.change(ctx, node, func(c *change) error {
		for _, e := range entries {
			listed, err := c.takenAs(e.ID)
			if err != nil {
				return err
			}
			if listed > 0 && listed == e.Moves {
				_ = c.batch.Delete(c.key(kindTaken, e.ID), nil)
				c.Marks--
			}
		}
		return nil
	})
}
