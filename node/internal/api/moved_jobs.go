package api

import (
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/exchange"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// How long after a move requests follow the jobs. Clients poll for results, and each miss costs a round trip between regions.
const (
	followResults = 48 * time.Hour
	followFilters = job.MaxDelayMS*time.Millisecond + followResults
)

var errSameNodeID = errors.New("one of its nodes has the ID of a node in this region, so their jobs cannot be told apart")

// regionsShareJobs reports whether two regions may have copies of the same finished job.
func (h *handler) regionsShareJobs() bool {
	return h.Failover != nil && h.Failover.MovedWithin(followFilters)
}

// withMovedJobs adds to this region's page the jobs that have left it. A job reaches its new region before it leaves the old one, so
// the other regions must be asked last.
func (h *handler) withMovedJobs(ctx context.Context, f jobFilter, own selection) selection {
	if h.Failover == nil {
		return own
	}
	regions, acceptedBefore := h.Failover.Receivers(followFilters)
	if len(regions) == 0 {
		return own
	}
	f.params = maps.Clone(f.params)
	f.params.Set("scope", string(fanout.Region))
	f.params.Set("limit", strconv.Itoa(maxLimit))
	if f.query.Before.IsZero() || f.query.Before.Time().After(acceptedBefore) {
		var first job.ID
		binary.BigEndian.PutUint64(first[:], uint64(acceptedBefore.UnixMilli())<<16) // an ID starts with 48 bits of its time
		f.params.Set("cursor", cursorOf(first))
	}
	ctx, cancel := context.WithTimeout(ctx, peerListTimeout)
	defer cancel()
	var result fanout.Result[selection]
	result.Self = own
	result.Regions, _ = exchange.AskAll(exchange.List{IDs: regions}, func(region string) (selection, error) {
		return h.selectMovedTo(ctx, region, f), nil
	})
	return mergePages(result.All(), f.query.Limit)
}

func (h *handler) selectMovedTo(ctx context.Context, region string, f jobFilter) selection {
	found, err := selectAtPeer(ctx, h.otherRegions(), region, "/jobs?"+f.params.Encode())
	ours, theirs := h.Failover.Tags(region)
	found.jobs = slices.DeleteFunc(found.jobs, func(j selected) bool {
		tag := j.id.NodeTag()
		if ours[tag] && theirs[tag] {
			err = errSameNodeID
		}
		return !ours[tag] || theirs[tag]
	})
	if err != nil {
		why := "it may have jobs of this region, but " + err.Error()
		found.skipped = append(found.skipped, skippedNode{NodeID: "region " + region, Error: why, Away: true})
	}
	return found
}

// movedResult responds to GET /results for a job that has left this region, or else returns the regions that it could not ask.
func (h *handler) movedResult(w http.ResponseWriter, r *http.Request) (found bool, absent []string) {
	if _, fromPeer := cluster.HopOf(r); h.Failover == nil || fromPeer || r.PathValue("id") != "" {
		return false, nil
	}
	ctx, cancel := context.WithTimeout(r.Context(), peerListTimeout)
	defer cancel()
	regions, _ := h.Failover.Receivers(followResults)
	for _, region := range regions {
		id, result, err := h.resultIn(ctx, region, onlyStart+"&"+r.URL.RawQuery)
		if ours, theirs := h.Failover.Tags(region); !id.IsZero() && ours[id.NodeTag()] {
			if !theirs[id.NodeTag()] {
				h.relayResult(w, r, region, result)
				return true, nil
			}
			err = errSameNodeID
		}
		if err != nil {
			absent = append(absent, "region "+region)
		}
	}
	return false, absent
}

// relayResult responds with a region's result. start is its response to a request for the start of the body.
func (h *handler) relayResult(w http.ResponseWriter, r *http.Request, region string, start []byte) {
	w.Header().Set("Content-Type", "application/json")
	var head resultHead
	relayed := false
	if json.Unmarshal(start, &head) == nil && head.BodyTruncated {
		// After an error, either the start serves or Copy has aborted the response.
		_ = h.otherRegions().Get(r.Context(), region, "/results?"+r.URL.RawQuery, func(status int, body io.Reader) error {
			if relayed = status == http.StatusOK; !relayed {
				return nil
			}
			return newWriter(w, r).Copy(&http.Response{StatusCode: status, ContentLength: -1, Body: io.NopCloser(body)})
		})
	}
	if !relayed {
		_, _ = w.Write(start) // a disconnected client cannot be sent an error
	}
}

// resultIn returns another region's result for a query, and the ID of its job. The ID is zero if there is none.
func (h *handler) resultIn(ctx context.Context, region, query string) (id job.ID, result []byte, err error) {
	err = h.otherRegions().Get(ctx, region, "/results?"+query, func(status int, body io.Reader) (err error) {
		var got struct {
			JobID       string   `json:"job_id"`
			AbsentNodes []string `json:"absent_nodes"`
		}
		result, err = io.ReadAll(io.LimitReader(body, maxPeerPageBytes))
		switch err = cmp.Or(err, json.Unmarshal(result, &got)); {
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
