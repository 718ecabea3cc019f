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

// redrivenPath is where a node asks a peer which jobs the peer has redriven or redelivered. That changes only one copy of
// a finished job. There are several between an owner's return and that of its jobs, and after a move between regions.
const redrivenPath = "/internal/jobs/redriven"

// redrivenJobs is the response at redrivenPath.
type redrivenJobs struct {
	JobIDs []string `json:"job_ids"`
	// Webhooks lists the jobs whose webhook is pending or delivered, by that state.
	Webhooks map[job.WebhookState][]string `json:"webhooks,omitzero"`
	// Reruns has the IDs of the reruns, and Claims counts the redrives in progress.
	Reruns []string `json:"reruns,omitzero"`
	Claims int      `json:"claims,omitzero"`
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
	return writeJSON(w, http.StatusOK, h.redrivenIn(r.Context(), scope, ids))
}

// scopeOfCopies returns the scope in which other nodes may have copies of this node's finished jobs.
func (h *handler) scopeOfCopies() fanout.Scope {
	if h.regionsShareJobs() {
		return fanout.Fleet
	}
	return fanout.Region
}

// notRedriven returns those of at most maxLimit jobs that have not been redriven on any node.
func (h *handler) notRedriven(ctx context.Context, jobs []job.ID) []job.ID {
	redriven := h.redrivenIn(ctx, h.scopeOfCopies(), jobs).JobIDs
	return slices.DeleteFunc(slices.Clone(jobs), func(id job.ID) bool { return slices.Contains(redriven, id.String()) })
}

// notRedelivered returns the jobs of a page, except those whose webhook is pending or delivered on another member. The
// page may have selected a stale copy of them for the given state.
func (h *handler) notRedelivered(ctx context.Context, page selection, state job.WebhookState) []selected {
	if state == job.WebhookPending {
		return page.jobs
	}
	others := h.redrivenIn(ctx, fanout.Region, page.ids()).Webhooks
	delete(others, state)
	changed := slices.Concat(others[job.WebhookPending], others[job.WebhookDelivered])
	return slices.DeleteFunc(slices.Clone(page.jobs), func(j selected) bool { return slices.Contains(changed, j.summary.JobID) })
}

// redrivenIn returns the jobs that a node in a scope has redriven or redelivered. It skips a peer that does not respond,
// because a dead node must not block the redrive. It reads its own store last, because a changed copy may be moving here.
func (h *handler) redrivenIn(ctx context.Context, scope fanout.Scope, jobs []job.ID) redrivenJobs {
	all := redrivenJobs{Webhooks: make(map[job.WebhookState][]string)}
	if len(jobs) == 0 {
		return all
	}
	ids := make([]string, len(jobs))
	for i, id := range jobs {
		ids[i] = id.String()
	}
	path := redrivenPath + "?ids=" + strings.Join(ids, ",")
	result, _ := fanout.Ask(ctx, h.Peers, fanout.Request[redrivenJobs]{
		Scope: scope, Timeout: peerListTimeout,
		Member: getJSON[redrivenJobs](h.Cluster, path), Region: getJSON[redrivenJobs](h.otherRegions(), path+"&scope=region"),
	})
	for _, found := range result.All() {
		all.JobIDs = append(all.JobIDs, found.JobIDs...)
		all.Reruns = append(all.Reruns, found.Reruns...)
		all.Claims += found.Claims
		for state, ids := range found.Webhooks {
			all.Webhooks[state] = append(all.Webhooks[state], ids...)
		}
	}
	for i, id := range jobs {
		if _, claimed := h.redriveClaims.Load(id); claimed { // first, because a claim ends after the store has the rerun
			all.Claims++
		}
		s, _ := h.Jobs.Get(ctx, id) // zero after an error
		if !s.State.RedrivenAs.IsZero() {
			all.JobIDs = append(all.JobIDs, ids[i])
			all.Reruns = append(all.Reruns, s.State.RedrivenAs.String())
		}
		if state := s.Webhook.State; state == job.WebhookPending || state == job.WebhookDelivered {
			all.Webhooks[state] = append(all.Webhooks[state], ids[i])
		}
	}
	return all
}
