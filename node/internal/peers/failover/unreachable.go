package failover

import (
	"context"
	"net"
	"slices"

	"github.com/aquifer-fleet/aquifer/node/internal/jobs/handoff"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// ChecksAddress reports whether the work for a host:port could leave the region, so that other regions should try to connect to it.
func (s *Service) ChecksAddress(ctx context.Context, address string) bool {
	host, _, _ := net.SplitHostPort(address)
	a, _ := s.answer(ctx, question{Region: s.Region, Host: host}) // only another region can fail
	return a.Scope <= scopeOfMode(s.Mode)
}

// regionThatConnects returns the nearest region that can take work for which no member can connect, or "".
func (s *Service) regionThatConnects(ctx context.Context, h store.Handed) string {
	connected := s.Unreachable.PeersFor(h)
	if connected == nil || s.Cluster != nil && s.Cluster.CutOff(h.Place().Lane.Target) {
		return ""
	}
	for _, region := range s.nearest() {
		if slices.Contains(connected, region) && s.obstacle(ctx, needsOfWork(h), region, scopeOfMode(s.Mode)) == "" {
			return region
		}
	}
	return ""
}

// Spares is reach.Mover.Spares for work that can move to another region.
func (s *Service) Spares(ctx context.Context, line job.Line, e job.Entry, class job.ErrorClass) bool {
	if !s.automatic() || !s.Unreachable.Spares(ctx, line, e, class) {
		return false
	}
	stored, err := s.Store.Get(ctx, e.ID)
	return err == nil && s.regionThatConnects(ctx, store.NewHanded(stored, nil)) != ""
}

// moveUnreachable hands off the work for which only other regions can connect, and returns how much has left.
func (s *Service) moveUnreachable(ctx context.Context) int {
	destinations := make(map[string]destination)
	return s.move(ctx, func(h store.Handed) (handoff.Peer, bool) {
		region := s.regionThatConnects(ctx, h)
		if region == "" || s.Drained() {
			return handoff.Peer{}, false
		}
		if _, announced := destinations[region]; !announced {
			s.Records.update(s.Region, func(r *record) {
				if r.To = region; !r.movedWithin(settleTime / 2) {
					r.ChangedAt++
				}
			})
			s.exchange(ctx) // every node must search both regions before the first job moves
			destinations[region] = s.destinationIn(region)
		}
		return s.peerFor(destinations[region], h.Job, nil)
	}).Handed
}
