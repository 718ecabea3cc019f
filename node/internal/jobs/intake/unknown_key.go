package intake

import (
	"context"
	"errors"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// ErrKeyUnknown is wrapped by a fault of Config.FindOnPeers or Region.Claim that cannot determine whether another node has an
// idempotency key. The Intake then relies on its other sources, and returns the fault if none of them can decide.
var ErrKeyUnknown = errors.New("intake: another node may have the key")

// canAskValkey reports whether accepting a job checks its key against those of all nodes.
func (in *Intake) canAskValkey() bool { return in.Region != nil || in.CopiesInValkey }

// insertUnique is insert for a submission. If only the copies can show that its key is free, it demands a copy, because the
// store then accepts no job without Valkey's reply.
func (in *Intake) insertUnique(ctx context.Context, held *job.Snapshot, s Submission) (_ store.Inserted, stored bool, _ error) {
	onlyCopiesCheckKey := s.peerSilent != nil && in.Region == nil
	if !onlyCopiesCheckKey || s.Durability == store.Replicated {
		return in.insert(ctx, held, s.Durability)
	}
	done, stored, err := in.insert(in.Copies.DemandCopy(ctx), held, s.Durability)
	if fault.Is(err, fault.Unavailable) || fault.Is(err, fault.Invalid) { // the client has not asked for a copy
		err = s.peerSilent
	}
	return done, stored, err
}

// peerDuplicate returns the receipt of a peer's job. Only the shared idempotency store has the key of the job's result.
func (in *Intake) peerDuplicate(ctx context.Context, r *job.Request, found *Remote) (Receipt, error) {
	if in.Region != nil && found.Status.Ended() {
		if shared := in.Region.Find(ctx, r); shared != nil && shared.ID == found.ID {
			found.ResultKey = shared.ResultKey
		}
	}
	return in.remoteDuplicate(r, found)
}

// findInRegions is Config.FindInRegions. A redirected request is no repeat of the job that its origin has discarded.
func (in *Intake) findInRegions(ctx context.Context, s Submission) *Remote {
	if in.FindInRegions == nil {
		return nil
	}
	found := in.FindInRegions(ctx, s.Request)
	if found != nil && found.Reroutable && s.Redirected {
		return nil
	}
	return found
}
