package fleetjobs

import (
	"context"
	"errors"
	"net/url"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/transport/exchange"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// How long after a move requests follow the jobs. Clients poll for results, and each miss costs a round trip between
// regions.
const (
	followResults = 48 * time.Hour
	followFilters = job.MaxDelayMS*time.Millisecond + followResults
)

var errSameNodeID = errors.New(
	"one of its nodes has the ID of a node in this region, so their jobs cannot be told apart")

// movesBetweenRegions reports whether the regions must be asked twice.
func (s *Service) movesBetweenRegions() bool { return s.cfg.Moves != nil && s.cfg.Moves.Moving() }

// regionsShareJobs reports whether two regions may have copies of the same finished job.
func (s *Service) regionsShareJobs() bool {
	return s.cfg.Moves != nil && s.cfg.Moves.MovedWithin(followFilters)
}

// withMovedJobs adds to this region's page the jobs that have left it. A job reaches its new region before it leaves
// the old one, so the other regions must be asked last.
func (s *Service) withMovedJobs(ctx context.Context, f Filter, own Selection) Selection {
	if s.cfg.Moves == nil {
		return own
	}
	regions, acceptedBefore := s.cfg.Moves.Receivers(followFilters)
	if len(regions) == 0 {
		return own
	}
	before := f.query.Before
	if before.IsZero() || before.Time().After(acceptedBefore) {
		before = job.FirstIDAt(acceptedBefore)
	}
	params := f.at(before, MaxLimit).params
	params.Set("scope", string(fanout.Region))
	ctx, cancel := context.WithTimeout(ctx, peerListTimeout)
	defer cancel()
	result := fanout.Result[Selection]{Self: own}
	result.Regions, _ = exchange.AskAll(exchange.List{IDs: regions}, func(region string) (Selection, error) {
		return s.selectMovedTo(ctx, region, params), nil
	})
	return mergePages(result.All(), f.query.Limit)
}

func (s *Service) selectMovedTo(ctx context.Context, region string, params url.Values) Selection {
	found, err := selectAtPeer(ctx, s.otherRegions(), region, params)
	ours, theirs := s.cfg.Moves.Tags(region)
	found.Jobs = slices.DeleteFunc(found.Jobs, func(j Selected) bool {
		tag := j.ID.NodeTag()
		if ours[tag] && theirs[tag] {
			err = errSameNodeID
		}
		return !ours[tag] || theirs[tag]
	})
	if err != nil {
		why := "it may have jobs of this region, but " + err.Error()
		found.Skipped = append(found.Skipped, SkippedNode{NodeID: "region " + region, Error: why, Away: true})
	}
	return found
}
