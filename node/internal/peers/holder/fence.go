package holder

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/census"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/replication"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// A node may start a job that has a copy only on recent evidence that it was not taken over: its holder's taken list,
// or a survey in which no majority was silent and no member knew of a takeover. A node that has just started, or whose
// machine was suspended, has neither.

const (
	// releaseInterval is how often suspended jobs are checked, apart from the signals of renewals and surveys.
	releaseInterval = 250 * time.Millisecond
	// A fence extends default deadlines if it has lasted for minFence. The node remembers maxFences.
	minFence  = time.Minute
	maxFences = 16
)

type fence struct {
	startedAt time.Time // of the process
	// safeUntil is until when the latest survey counts as evidence, in Unix ms.
	safeUntil atomic.Int64
	// waitsFor holds the members whose silence has made that survey unsafe.
	waitsFor atomic.Pointer[[]string]
	// awaitsList means that nobody in waitsFor is silent. The node at most has yet to read its holder's taken list.
	awaitsList atomic.Bool
	// since is when the fence began, in Unix ms, or 0.
	since     atomic.Int64
	suspended replication.Suspended
	wake      chan struct{} // capacity 1; signals new evidence
}

// period is a time in which the node was fenced, in Unix ms.
type period struct {
	From  int64 `cbor:"1,keyasint"`
	Until int64 `cbor:"2,keyasint"`
}

// Fenced implements Roster. It uses no monotonic clock, because that stops while a machine is suspended.
func (s *Service) Fenced() bool {
	now, checkedAt := time.Now().UnixMilli(), s.replicator.CheckedAt().UnixMilli()
	grace := max(s.takeoverTime()/3, 3*s.replicator.Interval()/2)
	if members := s.fence.waitsFor.Load(); members != nil && *members != nil { // each job that starts now may run twice
		grace = min(grace, s.replicator.StaleAfter())
	}
	return now-checkedAt >= grace.Milliseconds() && now >= s.fence.safeUntil.Load()
}

// MayHaveTakenJobs reports whether the store may still have jobs that were taken over. The node will delete
// those, so a peer must not give up its own finished job for one of them.
func (s *Service) MayHaveTakenJobs() bool {
	return s.Fenced() || (s.choice().Holder != "" && !s.own.lease.Load().clean)
}

// updateFence sets survey.safe, and records the evidence.
func (s *Service) updateFence(v *survey) {
	mine, reported := s.choice(), s.table.placeOf(s.cfg.Self.ID)
	holderGone := s.node.Census.Member(mine.Holder).Has(census.TakenOver|census.Released) && v.errs[mine.Holder] != nil
	var waitsFor []string
	switch {
	case mine.Holder == "":
	case v.outvoted():
		waitsFor = v.silent
	case s.wasTaken(mine.Holder) && !holderGone: // only the holder has the list
		waitsFor = []string{mine.Holder}
	}
	_, holderResponds := v.responding[mine.Holder]
	s.fence.awaitsList.Store(holderResponds && !v.outvoted())
	s.fence.waitsFor.Store(&waitsFor)
	// A node that is about to restore from a later holder must first compare its jobs with those copies.
	_, restores := v.responding[reported.Holder.ID]
	v.safe = waitsFor == nil
	if v.safe && (reported.Epoch <= mine.Epoch || !restores) {
		s.fence.safeUntil.Store(v.began.Add(max(s.takeoverTime()/3, s.lately())).UnixMilli())
	} else {
		s.fence.safeUntil.Store(0)
	}
	s.trackFence()
}

// wasTaken reports whether a holder is known to have a taken list for this node, which the node has yet to empty.
func (s *Service) wasTaken(holder string) bool {
	w, last := s.table.at(holder, s.cfg.Self.ID), s.own.lease.Load()
	renewedSince := last.generation > w.Generation || (last.generation == w.Generation && w.Phase == notTaken)
	if last.epoch >= w.Epoch && w.Epoch != 0 && renewedSince {
		return !last.clean
	}
	return w.mustBeRead()
}

// trackFence records the time in which the node is fenced. It saves a long fence as it goes, for a restart.
func (s *Service) trackFence() {
	now, since, fenced := time.Now().UnixMilli(), s.fence.since.Load(), s.Fenced()
	switch {
	case since == 0 && fenced:
		s.fence.since.Store(now)
		return
	case since == 0:
		return
	case !fenced:
		s.fence.since.Store(0)
	}
	s.changeOwn(func(own *storedOwn) {
		earlier, savedUntil := own.Fences, since
		if n := len(earlier); n > 0 && earlier[n-1].From == since {
			earlier, savedUntil = earlier[:n-1], earlier[n-1].Until
		}
		if now-savedUntil >= minFence.Milliseconds() || (!fenced && savedUntil > since) {
			own.Fences = append(slices.Clone(earlier[max(0, len(earlier)+1-maxFences):]), period{since, now})
		}
	})
}

// Overdue reports whether a job has missed its deadline at a time. A default deadline does not run during a fence.
func (s *Service) Overdue(j *job.Job, at time.Time) bool {
	if !j.Expired(at) {
		return false
	}
	if j.Request.ExecuteBefore != 0 || j.EndsWithClient() {
		return true
	}
	deadline, since := j.Deadline, s.fence.since.Load()
	extend := func(p period) {
		if p.From < deadline {
			deadline += max(0, p.Until-max(p.From, j.CreatedAt))
		}
	}
	for _, p := range s.own.stored.Load().Fences {
		if p.From != since {
			extend(p)
		}
	}
	if since != 0 {
		extend(period{since, time.Now().UnixMilli()})
	}
	return at.UnixMilli() >= deadline
}

// MayRun reports whether a stored job is known not to have been taken over.
func (s *Service) MayRun(ctx context.Context, id job.ID) bool {
	return !s.replicator.WasTaken(id) && (s.mayRunCopied() || !s.replicator.MayHaveCopy(ctx, id))
}

func (s *Service) mayRunCopied() bool { return !s.Fenced() && !s.replicator.Comparing() }

// Hold suspends a job or webhook that has a permit, unless it may run. It reports whether it did.
func (s *Service) Hold(ctx context.Context, q replication.Queue, lane job.Lane, id job.ID) bool {
	if s.MayRun(ctx, id) {
		return false
	}
	if first := s.fence.suspended.Add(q, lane, id); first {
		chans.Notify(s.fence.wake)
		if s.Surveyed() == nil {
			s.cfg.Logger.Warn("holding copied jobs until the other members confirm that they were not taken over")
		}
	}
	return true
}

// releaseSuspended ends the suspensions whenever that is safe, until ctx ends.
func (s *Service) releaseSuspended(ctx context.Context) {
	for ctx.Err() == nil {
		var again <-chan time.Time
		if s.fence.suspended.Any() {
			if s.mayRunCopied() {
				s.fence.suspended.Release(s.replicator.WasTaken)
			}
			again = time.After(releaseInterval)
		}
		select {
		case <-s.fence.wake:
		case <-again:
		case <-ctx.Done():
		}
	}
}
