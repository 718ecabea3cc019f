package userlimit

import (
	"context"
	"net/http"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/transport/exchange"
)

// tokens_per_day covers the fleet, and a call may run for minutes before its tokens are counted. A node therefore asks each other region
// once a second what its running calls have reserved. The other limits apply to each region.

// RegionPath is the route of that request.
const RegionPath = "/internal/regions/user-loads"

// FollowRegions polls the regions while enabled returns true, until ctx ends.
func (s *Syncer) FollowRegions(ctx context.Context, regions exchange.Peers, enabled func() bool) error {
	poll := func(ctx context.Context, region string, _ *struct{}) {
		ctx, cancel := context.WithTimeout(ctx, reportTTL)
		defer cancel()
		if r, err := exchange.Send(ctx, regions, region, RegionPath, report{}); err == nil {
			r.From, r.ofRegion = "region "+region, true // no member's ID has a space
			s.record(r, time.Now())
		}
	}
	rounds := exchange.Rounds[struct{}]{Peers: regions, Enabled: enabled, Update: poll}
	return rounds.Run(ctx)
}

// ServeRegion serves RegionPath.
func (s *Syncer) ServeRegion(w http.ResponseWriter, r *http.Request) {
	exchange.Serve(w, r, func(report) (report, error) { return report{Loads: s.reservedInRegion(time.Now())}, nil })
}

// reservedInRegion sums the reservations on this node and on the other members.
func (s *Syncer) reservedInRegion(now time.Time) map[Key]Load {
	sums := make(map[Key]Load)
	add := func(loads map[Key]Load) {
		for k, load := range loads {
			sums[k] = sums[k].Plus(Load{Reserved: load.Reserved})
		}
	}
	add(s.local())
	s.mu.Lock()
	defer s.mu.Unlock()
	s.expire(now)
	for _, reports := range s.reports {
		if latest := reports[len(reports)-1]; !latest.ofRegion {
			add(latest.Loads)
		}
	}
	return sums
}
