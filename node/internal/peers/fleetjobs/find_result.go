package fleetjobs

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// ResultSearch is a search for the result of an idempotency key.
type ResultSearch struct {
	// Query is the query string of GET /results.
	Query string
	// Here serves the request at this node, and fails with NotFound if that has no result. It may be called twice.
	Here func() error
	// ToMembers is Relay.ToMembers for the request.
	ToMembers func() *Reply
}

// FoundResult is another node's result. It is zero if ResultSearch.Here has served the request.
type FoundResult struct {
	Reply *Reply
	// Region is set if the job has left this region. Reply then has only the start of the result's body.
	Region string
}

// AbsentError is the NotFound fault of a result that absent nodes or regions may have.
type AbsentError struct {
	error
	Nodes []string
}

// Unwrap returns the fault.
func (e *AbsentError) Unwrap() error { return e.error }

// FindResult is Find for a result. Of the other regions, it asks only those that have lately got jobs of this one.
func (s *Service) FindResult(ctx context.Context, from Origin, q ResultSearch) (FoundResult, error) {
	reply, err := s.search(func() (*Reply, error) {
		err := q.Here()
		// A member may have the result on its disk while the shared idempotency store is unavailable.
		if s.cfg.Cluster != nil && (is(err, fault.NotFound) || is(err, fault.Unavailable)) {
			if reply := q.ToMembers(); reply != nil {
				return reply, nil
			}
		}
		return nil, err
	}, nil)
	if !is(err, fault.NotFound) {
		return FoundResult{Reply: reply}, err
	}
	moved, absent := s.movedResult(ctx, from, q.Query)
	if moved.Reply != nil {
		return moved, nil
	}
	if s.cfg.Cluster != nil && !cluster.Forwarded(ctx) {
		absent = append(s.cfg.Cluster.Away(ctx, s.cfg.Cluster.PeerIDs(), true), absent...)
	}
	if len(absent) > 0 {
		err = &AbsentError{err, absent}
	}
	return FoundResult{}, err
}

// movedResult returns the result of a job that has left this region, or else the regions that it could not ask.
func (s *Service) movedResult(ctx context.Context, from Origin, query string) (_ FoundResult, absent []string) {
	if s.cfg.Moves == nil || from.Peer {
		return FoundResult{}, nil
	}
	ctx, cancel := context.WithTimeout(ctx, peerListTimeout)
	defer cancel()
	regions, _ := s.cfg.Moves.Receivers(followResults)
	for _, region := range regions {
		id, result, err := s.resultIn(ctx, region, OnlyStart+"&"+query)
		ours, theirs := s.cfg.Moves.Tags(region)
		isOurs := !id.IsZero() && ours[id.NodeTag()]
		if isOurs && !theirs[id.NodeTag()] {
			return FoundResult{Reply: &Reply{Status: http.StatusOK, Body: result}, Region: region}, nil
		}
		if isOurs || err != nil { // see errSameNodeID
			absent = append(absent, "region "+region)
		}
	}
	return FoundResult{}, absent
}

// resultIn returns another region's result for a query, and the ID of its job. The ID is zero if there is none.
func (s *Service) resultIn(ctx context.Context, region, query string) (id job.ID, result []byte, err error) {
	err = s.otherRegions().Get(ctx, region, "/results?"+query, func(status int, body io.Reader) (err error) {
		var got struct {
			JobID       string   `json:"job_id"`
			AbsentNodes []string `json:"absent_nodes"`
		}
		result, err = io.ReadAll(io.LimitReader(body, fanout.MaxResponseBytes))
		err = cmp.Or(err, json.Unmarshal(result, &got))
		switch {
		case status == http.StatusOK && err == nil:
			id, err = job.ParseID(got.JobID)
		case status != http.StatusNotFound:
			err = cmp.Or(err, fmt.Errorf("it responded with status %d", status))
		case len(got.AbsentNodes) > 0:
			err = fmt.Errorf("it could not ask %s", got.AbsentNodes)
		}
		return err
	})
	return id, result, err
}
