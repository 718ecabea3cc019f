package api

import (
	"context"
	"net/http"
	"slices"
	"strings"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// redrivenPath is where a node asks a peer which jobs the peer has redriven. After a handoff, several nodes have a copy of a finished
// job, and a redrive marks only one of the copies.
const redrivenPath = "/internal/jobs/redriven"

// redrivenJobs is the response at redrivenPath.
type redrivenJobs struct {
	JobIDs []string `json:"job_ids"`
}

// redriven serves GET redrivenPath. It returns those of the comma-separated ids whose copy on this node has been redriven, or with a
// scope on any node of the region.
func (h *handler) redriven(w http.ResponseWriter, r *http.Request) int {
	texts := strings.Split(r.URL.Query().Get("ids"), ",")
	if len(texts) > maxLimit {
		return h.fail(w, r, fault.New(fault.Invalid, "ids must have at most %d job IDs, got %d", maxLimit, len(texts)))
	}
	ids, scope := make([]job.ID, len(texts)), fanout.Node
	for i, text := range texts {
		var err error
		if ids[i], err = job.ParseID(text); err != nil {
			return h.fail(w, r, fault.New(fault.Invalid, "ids must be job IDs, got %.64q", text))
		}
	}
	if r.URL.Query().Has("scope") {
		scope = fanout.Region
	}
	return writeJSON(w, http.StatusOK, redrivenJobs{h.redrivenIn(r.Context(), scope, ids)})
}

// notRedriven returns those of at most maxLimit jobs that have not been redriven on any node.
func (h *handler) notRedriven(ctx context.Context, jobs []job.ID) []job.ID {
	scope := fanout.Region
	if h.regionsShareJobs() {
		scope = fanout.Fleet
	}
	redriven := h.redrivenIn(ctx, scope, jobs)
	return slices.DeleteFunc(slices.Clone(jobs), func(id job.ID) bool { return slices.Contains(redriven, id.String()) })
}

// redrivenIn returns the IDs of the jobs that a node in a scope has redriven. It skips a peer that does not respond, because a dead
// node must not block the redrive.
func (h *handler) redrivenIn(ctx context.Context, scope fanout.Scope, jobs []job.ID) (redriven []string) {
	if len(jobs) == 0 {
		return nil
	}
	ids := make([]string, len(jobs))
	for i, id := range jobs {
		ids[i] = id.String()
		if s, err := h.Jobs.Get(ctx, id); err == nil && !s.State.RedrivenAs.IsZero() {
			redriven = append(redriven, ids[i])
		}
	}
	path := redrivenPath + "?ids=" + strings.Join(ids, ",")
	result, _ := fanout.Ask(ctx, h.Peers, fanout.Request[redrivenJobs]{
		Scope: scope, Timeout: peerListTimeout,
		Member: getJSON[redrivenJobs](h.members(), path), Region: getJSON[redrivenJobs](h.otherRegions(), path+"&scope=region"),
	})
	for _, found := range result.All() {
		redriven = append(redriven, found.JobIDs...)
	}
	return redriven
}
