package duplicates

import (
	"context"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/network/liveness"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// A node that was frozen or cut off returns without a restart. Its attempts have then timed out, and their clients have gone to its peers.
// So the node also asks before it repeats a request that the target may have run. While it reaches nothing at all, such
// a job waits instead of using up its retries.

const (
	// contactTimeout is how long such a job waits for its target or its silent peers, while no peer responds.
	contactTimeout = time.Second
	// maxCutOff is how long it keeps doing so. The node may be the last of its cluster, with a target that is gone.
	maxCutOff = 2 * time.Minute
)

// lostAt returns the end of the job's latest attempt in this process that the network may have lost, or the zero time.
func (s *Service) lostAt(state job.State) time.Time {
	for _, a := range slices.Backward(state.Attempts) {
		if (a.MaybeExecuted || a.Error == job.ConnectTimeout) && a.StartedAt > s.started.UnixMilli() {
			return time.UnixMilli(a.StartedAt + a.DurationMS)
		}
	}
	return time.Time{}
}

// MayStart reports whether a job that has a permit may be sent now.
func (s *Service) MayStart(ctx context.Context, local job.Snapshot) bool {
	if local.Job.Request.Ordered() {
		s.checkOrdered(ctx, local)
	}
	if s.yields(ctx, local.Job.ID) {
		return false
	}
	lostAt := s.lostAt(local.State)
	return lostAt.IsZero() || !mayYield(local) || s.mayRepeat(ctx, candidateOf(local.Job), lostAt)
}

// mayRepeat is MayStart after a lost attempt. If no peer responds, the target shows whether they are away or this node is.
func (s *Service) mayRepeat(ctx context.Context, c candidate, lostAt time.Time) bool {
	q, peers := query{Jobs: []candidate{c}}, s.Peers.PeerIDs()
	twins, responses := s.ask(ctx, q, peers) // all of them, because this node's copies of their summaries may be old
	alone := time.Now().UnixMilli() < s.aloneUntil.Load()
	if peers = append(peers, s.Peers.Vanished()...); responses == 0 && len(peers) > 0 && !alone {
		// The target comes first. Otherwise a link that heals between the two would leave the peers unasked.
		if time.Since(lostAt) < maxCutOff && !s.reaches(ctx, c.lane.Target) {
			return false
		}
		probing, cancel := context.WithTimeout(liveness.WithKind(ctx, liveness.Probe), contactTimeout)
		defer cancel()
		if twins, responses = s.ask(probing, q, peers); responses == 0 { // the fault is theirs, so other jobs need not wait
			s.aloneUntil.Store(time.Now().Add(skipFor).UnixMilli())
		}
	}
	t, found := s.preferred(c, twins[0])
	if found {
		s.yield(c, t)
	}
	return !found
}

// reaches takes all of contactTimeout to return false, because the job gets its next permit at once.
func (s *Service) reaches(ctx context.Context, target string) bool {
	ctx, cancel := context.WithTimeout(ctx, contactTimeout)
	defer cancel()
	if s.Reaches(ctx, target) {
		return true
	}
	<-ctx.Done()
	return false
}
