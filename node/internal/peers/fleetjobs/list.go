package fleetjobs

import (
	"context"
	"errors"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"time"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
	"github.com/aquifer-fleet/aquifer/node/job"
)

const (
	// maxStorePages is how many of the store's pages one request reads in search of jobs that meet the conditions.
	maxStorePages = 5
	// peerListTimeout is how long a page waits for a peer.
	peerListTimeout = 5 * time.Second
)

// List returns the next page of the jobs that match a filter.
func (s *Service) List(ctx context.Context, from Origin, f Filter) (Selection, error) {
	f, err := s.withinReach(f)
	switch {
	case err != nil:
		return Selection{}, err
	case f.fleetCursor.Regions != nil:
		return Selection{}, fault.New(fault.Invalid, "cursor must be the next_cursor of a list, got that of a change")
	}
	f.onlyHeld = from.Peer
	return s.selectJobs(ctx, f)
}

func (s *Service) selectJobs(ctx context.Context, f Filter) (Selection, error) {
	if err := s.checkMembers(f.Scope); err != nil {
		return Selection{}, err
	}
	found, err := s.selectInScope(ctx, f)
	if err == nil && s.mayHaveMissedJob(f.Scope, found) {
		var again Selection
		again, err = s.selectInScope(ctx, f)
		found.Skipped = nil
		found = mergePages([]Selection{again, found}, f.query.Limit)
		found.LeftOut = again.LeftOut
	}
	if err == nil && f.Scope == fanout.Region && !f.onlyHeld {
		found = s.withMovedJobs(ctx, f, found)
	}
	if !f.onlyHeld && f.Scope != fanout.Fleet {
		found.LeftOut = s.cfg.Peers.LeftOut(f.Scope)
	}
	return found, err
}

// mayHaveMissedJob reports whether a job may have moved within a scope while its nodes were asked.
func (s *Service) mayHaveMissedJob(scope fanout.Scope, found Selection) bool {
	switch scope {
	case fanout.Node:
		return false
	case fanout.Fleet:
		return found.moving || s.movesBetweenRegions()
	default:
		return found.moving
	}
}

// selectInScope merges one page of each node in the filter's scope.
func (s *Service) selectInScope(ctx context.Context, f Filter) (Selection, error) {
	result, err := fanout.Ask(ctx, s.cfg.Peers, fanout.Request[Selection]{
		Scope: f.Scope, Timeout: peerListTimeout, Results: f.wantsFinished(),
		Self: func(ctx context.Context) (Selection, error) { return s.selectLocal(ctx, f) },
		Member: func(ctx context.Context, id string) (Selection, error) {
			return selectAtPeer(ctx, s.cfg.Cluster, id, f.Params())
		},
		Region: func(ctx context.Context, name string) (Selection, error) {
			params := f.Params()
			params.Set("scope", string(fanout.Region))
			return selectAtPeer(ctx, s.otherRegions(), name, params)
		},
	})
	found := mergePages(result.All(), f.query.Limit)
	found.Skipped = append(found.Skipped, skippedOf(result.Missing)...)
	found.LeftOut = fanout.RegionNames(result.Retired)
	return found, err
}

// selectLocal returns a page of this node's jobs.
func (s *Service) selectLocal(ctx context.Context, f Filter) (found Selection, _ error) {
	found.Skipped = s.unrestored()
	q, pages := f.StoreQuery(), 1
	if f.conditions != (conditions{}) {
		q.Limit, pages = MaxLimit, maxStorePages
	}
	for range pages {
		got, err := s.cfg.Jobs.List(ctx, q)
		if err != nil {
			return Selection{}, err
		}
		for _, snap := range got.Jobs {
			if f.Matches(snap) {
				v := s.summaryOf(snap)
				v.Region = s.cfg.Region
				_, v.Progress = s.progressOf(ctx, snap) // the rest stays as the filter has matched it
				found.Jobs = append(found.Jobs, Selected{snap.Job.ID, v})
			}
		}
		found.Next, q.Before = got.Next, got.Next
		found.truncate(f.query.Limit)
		if got.Next.IsZero() || found.Next != got.Next || len(found.Jobs) >= f.query.Limit {
			break
		}
	}
	found.moving = s.cfg.MovesJobs != nil && s.cfg.MovesJobs()
	return found, nil
}

// unrestored lists this node while a page of its store may lack jobs.
func (s *Service) unrestored() []SkippedNode {
	if s.cfg.Unrestored != nil {
		if id := s.cfg.Unrestored(); id != "" {
			return []SkippedNode{{NodeID: id, Error: "it has yet to restore its jobs from their copies"}}
		}
	}
	return nil
}

// selectAtPeer gets a page from a member or a region.
func selectAtPeer(ctx context.Context, peers fanout.Getter, id string, params url.Values) (found Selection, err error) {
	got, err := fanout.GetJSON[PeerPage](peers, "/jobs?"+params.Encode())(ctx, id)
	if errors.Is(err, fanout.ErrRejected) && params.Has("unsuccessful") {
		return selectUnsuccessfulV0130(ctx, peers, id, params)
	}
	if err != nil {
		return found, err
	}
	found.Skipped, found.moving = got.SkippedNodes, got.Moving
	for _, v := range got.Jobs {
		jobID, err := job.ParseID(v.JobID)
		if err != nil {
			return found, err
		}
		found.Jobs = append(found.Jobs, Selected{jobID, v})
	}
	found.Next, err = parseCursor(got.NextCursor)
	return found, err
}

// selectUnsuccessfulV0130 applies the parameter unsuccessful for a peer of v0.13.0, which rejects it.
func selectUnsuccessfulV0130(
	ctx context.Context, peers fanout.Getter, id string, params url.Values,
) (Selection, error) {
	params = maps.Clone(params)
	params.Del("unsuccessful")
	params.Set("limit", strconv.Itoa(MaxLimit))
	found, err := selectAtPeer(ctx, peers, id, params)
	found.Jobs = slices.DeleteFunc(found.Jobs, func(j Selected) bool {
		return !isUnsuccessful(j.Summary.Status, j.Summary.ResponseStatus, j.Summary.BatchID != "")
	})
	return found, err
}
