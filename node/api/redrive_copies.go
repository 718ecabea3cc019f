package api

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/go-json-experiment/json"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/job"
)

const (
	// redrivenPath is where a node asks a peer which jobs the peer has redriven. After a handoff, several nodes have a copy of a
	// finished job, and a redrive marks only one of the copies.
	redrivenPath = "/internal/jobs/redriven"
	// redrivenTimeout limits the time for asking all peers.
	redrivenTimeout = 15 * time.Second
	// maxRedrivenBytes limits a peer's response, which has at most maxLimit IDs.
	maxRedrivenBytes = 64 << 10
)

// fetcher is an optional interface of a Cluster.
type fetcher interface {
	// Fetch sends a GET for path to the other nodes in turn, until read returns nil for a response.
	Fetch(ctx context.Context, path string, read func(io.Reader) error) error
}

// errNextPeer makes Fetch continue with the next peer.
var errNextPeer = errors.New("ask the next peer")

// redrivenJobs is the response at redrivenPath.
type redrivenJobs struct {
	JobIDs []string `json:"job_ids"`
}

// redriven serves GET redrivenPath. It returns those of the comma-separated ids whose copy on this node has been redriven.
func (h *handler) redriven(w http.ResponseWriter, r *http.Request) int {
	ids := strings.Split(r.URL.Query().Get("ids"), ",")
	if len(ids) > maxLimit {
		return h.fail(w, r, fault.New(fault.Invalid, "ids must have at most %d job IDs, got %d", maxLimit, len(ids)))
	}
	var found redrivenJobs
	for _, text := range ids {
		id, err := job.ParseID(text)
		if err != nil {
			return h.fail(w, r, fault.New(fault.Invalid, "ids must be job IDs, got %.64q", text))
		}
		if h.redrivenHere(r.Context(), id) {
			found.JobIDs = append(found.JobIDs, text)
		}
	}
	return writeJSON(w, http.StatusOK, found)
}

// notRedriven returns those of at most maxLimit jobs that have not been redriven on any node.
func (h *handler) notRedriven(ctx context.Context, jobs []job.ID) (ids []job.ID) {
	byPeers := h.redrivenByPeers(ctx, jobs)
	for _, id := range jobs {
		if !byPeers[id.String()] && !h.redrivenHere(ctx, id) {
			ids = append(ids, id)
		}
	}
	return ids
}

func (h *handler) redrivenHere(ctx context.Context, id job.ID) bool {
	s, err := h.Jobs.Get(ctx, id)
	return err == nil && !s.State.RedrivenAs.IsZero()
}

// redrivenByPeers returns the IDs of the jobs that another node has redriven. It skips a peer that does not respond, because a
// dead node must not block the redrive.
func (h *handler) redrivenByPeers(ctx context.Context, jobs []job.ID) map[string]bool {
	peers, ok := h.Cluster.(fetcher)
	if !ok || len(jobs) == 0 {
		return nil
	}
	ids := make([]string, len(jobs))
	for i, id := range jobs {
		ids[i] = id.String()
	}
	ctx, cancel := context.WithTimeout(ctx, redrivenTimeout)
	defer cancel()
	redriven := make(map[string]bool)
	_ = peers.Fetch(ctx, redrivenPath+"?ids="+strings.Join(ids, ","), func(body io.Reader) error {
		var found redrivenJobs
		if err := json.UnmarshalRead(io.LimitReader(body, maxRedrivenBytes), &found); err != nil {
			return err
		}
		for _, id := range found.JobIDs {
			redriven[id] = true
		}
		return errNextPeer
	})
	return redriven
}
