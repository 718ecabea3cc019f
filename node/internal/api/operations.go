package api

import (
	"net/http"
	"slices"

	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/apiwire"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/operations"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/fleetjobs"
)

// operationPage is the response to GET /operations. Its cursor is the ID of its last operation.
type operationPage struct {
	Operations []client.Operation `json:"operations"`
	NextCursor string             `json:"next_cursor,omitempty"`
}

// listOperations serves GET /operations, which lists the stored operations from newest to oldest.
func (h *handler) listOperations(w http.ResponseWriter, r *http.Request) int {
	params, err := apiwire.ParseParams(r.URL.RawQuery, "limit", "cursor")
	if err != nil {
		return h.fail(w, r, err)
	}
	limit, err := fleetjobs.ParseLimit(params, fleetjobs.DefaultLimit)
	if err != nil {
		return h.fail(w, r, err)
	}
	all := h.Operations.List(r.Context())
	if cursor := params.Get("cursor"); cursor != "" {
		last := slices.IndexFunc(all, func(op operations.Listed) bool { return op.ID == cursor })
		if last < 0 {
			const rule = "cursor must be the next_cursor of an earlier page whose last operation is still stored"
			return h.fail(w, r, fault.New(fault.Invalid, "%s, got %.64q", rule, cursor))
		}
		all = all[last+1:]
	}
	page := operationPage{Operations: []client.Operation{}}
	if len(all) > limit {
		all, page.NextCursor = all[:limit], all[limit-1].ID
	}
	for _, op := range all {
		page.Operations = append(page.Operations, operationView(op))
	}
	return writeJSON(w, http.StatusOK, page)
}

func operationView(op operations.Listed) client.Operation {
	r := op.Request
	v := client.Operation{
		OperationID: op.ID, Action: string(r.Action), UserID: r.User, Host: r.Host, Filter: r.Filter,
		Scope: client.ScopeFleet, Region: op.Region, CreatedAt: op.At, ExpiresAt: op.Expires,
		WaitsFor: append([]string{}, op.WaitsFor...),
	}
	if r.OnlyRegion {
		v.Scope = client.ScopeRegion
	}
	if !r.Job.IsZero() {
		v.JobID = r.Job.String()
	}
	return v
}

// withdrawOperation serves DELETE /operations/{id}.
func (h *handler) withdrawOperation(w http.ResponseWriter, r *http.Request) int {
	id := r.PathValue("id")
	missing, err := h.Operations.Withdraw(r.Context(), id)
	if err != nil {
		return h.fail(w, r, err)
	}
	return writeJSON(w, http.StatusOK, client.Withdrawal{OperationID: id, MissingNodes: missing})
}
