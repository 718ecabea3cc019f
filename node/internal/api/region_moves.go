package api

import (
	"cmp"
	"context"
	"net/http"
	"strconv"
	"strings"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/fleetjobs"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// failover moves jobs between regions. Its errors are faults.
type failover interface {
	// CheckDrained returns a fault while this region is drained, and RegionFor then the region that takes a new job, or "".
	CheckDrained() error
	RegionFor(ctx context.Context, q *job.Request) string
	fleetjobs.Moves

	Drain(ctx context.Context, region string, all bool) (client.RegionMove, error)
	DrainProgress(ctx context.Context, region string) (client.RegionMove, error)
	Resume(ctx context.Context, region string) (client.RegionMove, error)
	TakeOverRegion(ctx context.Context, region string, all bool) (client.RegionMove, error)
	TakeOverNode(ctx context.Context, node string, all bool) (client.RegionMove, error)
}

// moveRegion serves the commands under /regions/{region}/.
func (h *handler) moveRegion(w http.ResponseWriter, r *http.Request) int {
	var move client.RegionMove
	ctx, region := r.Context(), r.PathValue("region")
	all, err := movesAll(r)
	switch {
	case err != nil:
	case h.Regions == nil:
		err = fault.New(fault.NotFound, "the node has no regions configured")
	case h.Failover == nil:
		err = fault.New(fault.Conflict, "jobs move between regions only with AQUIFER_PEER_SECRET, which is not set")
	case r.Method != http.MethodPost:
		move, err = h.Failover.DrainProgress(ctx, region)
	case strings.HasSuffix(r.URL.Path, "/drain"):
		move, err = h.Failover.Drain(ctx, region, all)
	case strings.HasSuffix(r.URL.Path, "/resume"):
		move, err = h.Failover.Resume(ctx, region)
	default:
		move, err = h.Failover.TakeOverRegion(ctx, region, all)
	}
	if err != nil {
		return h.fail(w, r, err)
	}
	return writeJSON(w, http.StatusOK, move)
}

func movesAll(r *http.Request) (bool, error) {
	text := cmp.Or(r.URL.Query().Get("all"), "false")
	all, err := strconv.ParseBool(text)
	if err != nil {
		return false, fault.New(fault.Invalid, "all must be true or false, got %.64q", text)
	}
	return all, nil
}

// checkDrained fails the readiness of a drained region. Its members go on forwarding requests to each other.
func (h *handler) checkDrained(r *http.Request) error {
	if h.Failover == nil || cluster.Forwarded(r.Context()) {
		return nil
	}
	return h.Failover.CheckDrained()
}

func (h *handler) regionFor(ctx context.Context, q *job.Request) string {
	if h.Failover == nil {
		return ""
	}
	return h.Failover.RegionFor(ctx, q)
}
