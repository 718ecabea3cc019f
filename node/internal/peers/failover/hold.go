package failover

import (
	"bytes"
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/queue"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// A node that is cut off cannot copy outcomes, so another region would repeat every replicated job that it runs. It therefore holds
// them as soon as it loses contact, and not only once they can be taken. Jobs without a copy pass them.

// heldJobs are the jobs and webhooks that are suspended in their queues. It is safe for concurrent use.
type heldJobs struct {
	// safeUntil is until when, in Unix ms, the contact with other regions rules out a takeover.
	safeUntil atomic.Int64

	mu   sync.Mutex // guards jobs, and is held while a job is suspended or released
	jobs map[heldJob]bool
}

type heldJob struct {
	queue *queue.Queue
	lane  job.Lane
	id    job.ID
}

func (h *heldJobs) any() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.jobs) > 0
}

// oldestFirst returns the jobs. The caller holds h.mu.
func (h *heldJobs) oldestFirst() []heldJob {
	return slices.SortedFunc(maps.Keys(h.jobs), func(a, b heldJob) int { return bytes.Compare(a.id[:], b.id[:]) })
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
	s.held.mu.Lock()
	defer s.held.mu.Unlock()
	if len(s.held.jobs) == 0 {
		s.held.jobs = make(map[heldJob]bool)
		s.Logger.Warn("holding replicated jobs until valkey or the other regions confirm that they were not taken over")
	}
	s.held.jobs[heldJob{q, lane, id}] = true
	q.SetSuspended(lane, id, true)
	return true
}

// releaseHeld ends the suspensions once the node has contact again.
func (s *Service) releaseHeld(context.Context) {
	s.Records.update(s.Region, func(r *record) {
		if (r.Taken || r.mustDrop()) && s.hasValkey() && s.Copies.CheckedAt().After(r.learnedAt) {
			r.Taken, r.Done, r.DroppedFor = false, false, r.TakenAt
		}
	})
	if !s.mayStartCopied() {
		return
	}
	s.held.mu.Lock()
	defer s.held.mu.Unlock()
	for _, j := range s.held.oldestFirst() {
		if !s.Copies.WasTaken(j.id) {
			j.queue.SetSuspended(j.lane, j.id, false)
			delete(s.held.jobs, j)
		}
	}
}
