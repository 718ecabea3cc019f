package holder

import (
	"context"
	"errors"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/peers/replication"
)

var (
	// errNewEpoch means that the copies of the ward's epoch are gone. All who follow that epoch must start again.
	errNewEpoch = errors.New("the holder no longer has the copies of this epoch")
	// errOldEpoch means that another process of the ward has chosen this holder since.
	errOldEpoch = errors.New("the holder has the copies of a later epoch")
)

// renewal is a ward's request for its lease.
type renewal struct {
	Lease   replication.Lease `cbor:"1,keyasint"`
	Choice  choice            `cbor:"2,keyasint"`
	Address string            `cbor:"3,keyasint"`
	// Generation is that of the last response that this process has had in this epoch, or 0.
	Generation uint32 `cbor:"4,keyasint,omitzero"`
	// Takeover is the ward's takeover time, which may be longer than its holder's.
	Takeover time.Duration `cbor:"5,keyasint,omitzero"`
}

// renewed is the response to a renewal.
type renewed struct {
	Renewal    replication.Renewal `cbor:"1,keyasint"`
	Generation uint32              `cbor:"2,keyasint"`
}

// renew takes or renews a ward's lease. A lease is stale after the given time without a renewal.
func (s *copyStore) renew(ctx context.Context, node string, q renewal, stale time.Duration) (got renewed, _ error) {
	err := s.change(ctx, node, func(c *change) (err error) {
		if err := c.admit(q, stale); err != nil {
			return err
		}
		checkpoints, err := c.db.get(prefixOf(kindCheckpoints, node))
		if err != nil {
			return err
		}
		if c.Token != q.Lease.Token || c.Epoch != q.Choice.Epoch {
			c.grant(q, string(checkpoints))
		}
		got = renewed{Generation: c.Generation, Renewal: replication.Renewal{
			Now: c.now, Fresh: q.Generation != c.Generation, Counters: c.Counters, Inbox: c.InboxWork + c.InboxFinished,
			Taken: c.Marks, Full: s.isFull(), Continued: c.Continued, Intact: c.Intact,
		}}
		c.ward.renewedAt.Store(time.Now().UnixNano())
		c.ward.heard.Store(true)
		c.ward.takeover.Store(int64(q.Takeover))
		if got.Renewal.Fresh {
			got.Renewal.Checkpoints = string(checkpoints)
			return nil
		}
		c.InSync, c.Complete = q.Lease.InSync, q.Choice.Complete
		c.setCheckpoints(q.Lease.Checkpoints, string(checkpoints))
		return nil
	})
	return got, err
}

// admit returns an error unless a process may have the lease.
func (c *change) admit(q renewal, stale time.Duration) error {
	live := c.Token != "" && c.Token != q.Lease.Token && c.ward.heard.Load() && c.ward.age() < stale
	// Two processes cannot listen at one address, nor use one store.
	replaces := q.Generation == 0 && (q.Address == c.Address || q.Lease.Predecessor == c.Token)
	emptied := c.Epoch < q.Choice.Epoch || c.Phase == taken
	switch {
	case live && !replaces:
		return replication.ErrInUse
	case c.Epoch > q.Choice.Epoch:
		return errOldEpoch
	case emptied && q.Choice.Confirmed:
		return errNewEpoch
	}
	return nil
}

// grant gives the lease to a new process, or to one that has lost it. checkpoints is that of the previous lease.
func (c *change) grant(q renewal, checkpoints string) {
	sameEpoch := c.Epoch == q.Choice.Epoch
	// The copies of an earlier epoch are out of date, unless the ward's store has never had them. The ward may also have
	// dropped the jobs of an unfinished takeover.
	if !sameEpoch && q.Choice.Since <= c.Epoch && c.Phase != beingTaken {
		c.clear()
	}
	sameStore := c.Process == q.Lease.Token || q.Lease.Continues(checkpoints)
	c.Continued = sameEpoch && c.Phase == notTaken && sameStore
	c.Intact = c.Continued && c.released() && c.InSync && !c.Partial
	c.Epoch, c.Since, c.Address = q.Choice.Epoch, q.Choice.Since, q.Address
	c.begin(q.Lease.Token, !c.Continued)
}

func (c *change) setCheckpoints(checkpoints, stored string) {
	if checkpoints != "" && checkpoints != stored {
		_ = c.batch.Set(prefixOf(kindCheckpoints, c.ward.id), []byte(checkpoints), nil)
	}
}

// release ends the lease of a process that stops.
func (s *copyStore) release(ctx context.Context, node string, l replication.Lease) error {
	return s.change(ctx, node, func(c *change) error {
		if c.Token == l.Token {
			c.Token, c.InSync, c.EndedAt = "", l.InSync, c.now
			c.setCheckpoints(l.Checkpoints, "")
		}
		return nil
	})
}
