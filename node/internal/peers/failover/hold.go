package failover

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/peers/replication"
	"github.com/aquifer-fleet/aquifer/node/internal/queue"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// A node that is cut off cannot copy outcomes, so another region would repeat every replicated job that it runs. It therefore holds
// them as soon as it loses contact, and not only once they can be taken. Jobs without a copy pass them.

// heldJobs are the jobs and webhooks that are suspended in their queues. It is safe for concurrent use.
type heldJobs struct {
	// safeUntil is until when, in Unix ms, the contact with other regions rules out a takeover.
	safeUntil atomic.Int64
	replication.Suspended
}

// leaseInDoubt reports whether the node has missed a renewal. That leaves time for an exchange before the lease is stale.
func (s *Service) leaseInDoubt() bool {
	return s.Copies != nil && time.Since(s.Copies.CheckedAt()) > s.Copies.StaleAfter()/2
}

// judgeContact records the result of an exchange.
func (s *Service) judgeContact(began time.Time, reached map[string]bool) {
	undiscovered := s.Router.Responding() == nil
	if s.automatic() && (undiscovered || outvoted(s.Region, s.electorate(s.Region), reached)) {
		s.held.safeUntil.Store(0)
	} else {
		s.held.safeUntil.Store(began.Add(min(statusTTL, s.Takeover)).UnixMilli())
	}
}

// mayStartCopied reports whether no other region can have taken jobs that the node has yet to drop.
func (s *Service) mayStartCopied() bool {
	now := time.Now()
	if now.Sub(s.Copies.CheckedAt()) < s.Copies.StaleAfter() {
		return true
	}
	return now.UnixMilli() < s.held.safeUntil.Load() && !s.Records.of(s.Region).mustDrop()
}

// Hold suspends a job or webhook that has a permit, if another region may have it. It reports whether it did, and needs replication.
func (s *Service) Hold(ctx context.Context, q *queue.Queue, lane job.Lane, id job.ID) bool {
	if !s.Copies.WasTaken(id) && (s.mayStartCopied() || !s.Copies.MayHaveCopy(ctx, id)) {
		return false
	}
	if first := s.held.Add(q, lane, id); first {
		s.Logger.Warn("holding replicated jobs until valkey or the other regions confirm that they were not taken over")
	}
	return true
}

// releaseHeld ends the suspensions once the node has contact again.
func (s *Service) releaseHeld(context.Context) {
	s.Records.update(s.Region, func(r *record) {
		if (r.Taken || r.mustDrop()) && s.hasValkey() && s.Copies.CheckedAt().After(r.learnedAt) {
			r.Taken, r.Done, r.DroppedFor = false, false, r.TakenAt
		}
	})
	if s.mayStartCopied() {
		s.held.Release(s.Copies.WasTaken)
	}
}
