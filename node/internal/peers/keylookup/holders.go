package keylookup

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/replication"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// The holder of a member answers for it while it is absent. A member that restores an empty disk asks its holder itself,
// and publishes no summary until it has finished, so its peers keep asking it.
//
// A copy is deleted only after a store has its job. Copies are therefore read before stores.

// Holders has the copies of the members. *holder.Service implements it.
type Holders interface {
	// FindKey returns the copy that has an idempotency key among those of the selected nodes, or store.ErrNotFound.
	FindKey(ctx context.Context, key job.KeyHash, selects func(node string) bool) (replication.Copy, error)
}

// copySearch looks for one key in the copies. It reads those of each node once.
type copySearch struct {
	*Service
	key   job.Key
	asked []string
	found *Found
	err   error
}

// askForAbsent reads the copies of this node if it is restoring, and of the members that do not respond. One that is
// only slow answers for itself. also is the ID of one more member, or "".
func (c *copySearch) askForAbsent(ctx context.Context, also string) {
	c.ask(ctx, func(node string) bool {
		if node == c.SelfID {
			return c.Copies.Restoring()
		}
		p := c.find(node)
		return node == also || p == nil || p.presence().health >= silent
	})
}

func (c *copySearch) ask(ctx context.Context, selects func(node string) bool) {
	if c.Holders == nil || c.found != nil {
		return
	}
	copied, err := c.Holders.FindKey(ctx, c.key.Hash(), func(node string) bool {
		if slices.Contains(c.asked, node) || !selects(node) {
			return false
		}
		c.asked = append(c.asked, node)
		return true
	})
	switch {
	case errors.Is(err, store.ErrNotFound):
	case err != nil:
		c.err = err
	case copied.KeptKey != nil:
		c.found = DescribeGone(copied.KeptKey.Holder())
	default:
		c.found = Describe(copied.Snapshot())
	}
}

// restoring reports whether a holder may have jobs of this node that its store lacks.
func (s *Service) restoring() bool { return s.Holders != nil && s.Copies.Restoring() }

// findUnrestored returns the job of a key that this node has yet to restore, or nil.
func (s *Service) findUnrestored(ctx context.Context, key job.Key) (*Found, error) {
	if key.Name == "" || !s.restoring() {
		return nil, nil //nolint:nilnil // there is none
	}
	c := copySearch{Service: s, key: key}
	c.ask(ctx, func(node string) bool { return node == s.SelfID && s.restoring() })
	return c.found, c.err
}

// awaitRestored returns once the node has restored its jobs, or ctx has ended.
func (s *Service) awaitRestored(ctx context.Context) {
	for pause := time.Millisecond; s.restoring() && ctxtime.Sleep(ctx, pause); {
		pause = min(2*pause, announceTimeout)
	}
}

// AnnounceKeys is Announce for the kept keys of jobs that were deleted for room.
func (s *Service) AnnounceKeys(ctx context.Context, keys []store.KeptKey) {
	tenants := make([]tenant, len(keys))
	for i, k := range keys {
		tenants[i] = tenant(k.Tenant)
	}
	s.announce(ctx, tenants)
}
