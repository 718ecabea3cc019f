package batchapi

import (
	"net/http"
	"slices"
	"strings"

	"github.com/aquifer-fleet/aquifer/internal/caller"
	"github.com/aquifer-fleet/aquifer/internal/wire/batchwire"
	"github.com/aquifer-fleet/aquifer/node/internal/batches"
)

var statuses = []string{
	batchwire.InProgress, batchwire.Cancelling, batchwire.Completed, batchwire.Cancelled, batchwire.Expired, batchwire.Failed,
}

// List serves GET /batches.
func (a *API) List(w http.ResponseWriter, r *http.Request) (int, error) {
	params, err := parseQuery(r)
	if err != nil {
		return 0, err
	}
	limit, err := parseLimit(params, defaultBatches, maxBatches)
	if err != nil {
		return 0, err
	}
	status := params.Get("status")
	if status != "" && !slices.Contains(statuses, status) {
		return 0, invalid("status must be one of %s, got %.32q", strings.Join(statuses, ", "), status)
	}
	owner := batches.Owner{Route: params.Get("route"), User: params.Get("user_id")}
	all, err := a.Service.Batches(r.Context(), owner, batches.Order{After: params.Get("after")})
	all = slices.DeleteFunc(all, func(b batchwire.Batch) bool { return status != "" && b.Status != status })
	return pageOf(all, batchID, limit).respond(w, err, true)
}

// Get serves GET /batches/{id}.
func (a *API) Get(w http.ResponseWriter, r *http.Request) (int, error) {
	return a.objectOf(r).getBatch(r.Context(), w)
}

// Cancel serves POST /batches/{id}/cancel.
func (a *API) Cancel(w http.ResponseWriter, r *http.Request) (int, error) {
	return a.objectOf(r).cancelBatch(r.Context(), w)
}

// Results serves GET /batches/{id}/results.
func (a *API) Results(w http.ResponseWriter, r *http.Request) (int, error) {
	return a.objectOf(r).batchResults(r.Context(), w)
}

// Delete serves DELETE /batches/{id}.
func (a *API) Delete(w http.ResponseWriter, r *http.Request) (int, error) {
	return a.objectOf(r).deleteBatch(r.Context(), w)
}

// ListFiles serves GET /files.
func (a *API) ListFiles(w http.ResponseWriter, r *http.Request) (int, error) {
	params, err := parseQuery(r)
	if err != nil {
		return 0, err
	}
	limit, err := parseLimit(params, maxFiles, maxFiles)
	if err != nil {
		return 0, err
	}
	owner := batches.Owner{Route: params.Get("route"), User: params.Get("user_id")}
	all, err := a.Service.Files(r.Context(), owner, batches.Order{After: params.Get("after")})
	return pageOf(all, fileID, limit).respond(w, err, true)
}

// DeleteFile serves DELETE /files/{id}.
func (a *API) DeleteFile(w http.ResponseWriter, r *http.Request) (int, error) {
	return a.objectOf(r).deleteFile(r.Context(), w)
}

// objectOf returns the batch or file in the request's path. With a user token, that of another user is not found.
func (a *API) objectOf(r *http.Request) object {
	return object{service: a.Service, owner: batches.Owner{User: caller.User(r.Context())}, id: r.PathValue("id")}
}
