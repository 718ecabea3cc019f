package api

import (
	"errors"
	"net/http"
	"strconv"

	"github.com/aquifer-fleet/aquifer/internal/network/httpcopy"
	"github.com/aquifer-fleet/aquifer/internal/network/socket"
	"github.com/aquifer-fleet/aquifer/node/internal/api/batchapi"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/mux"
)

// viaBatches serves a request to the Files and Batches API under a named route. batch.go has the unrelated POST /jobs/batch.
func (h *handler) viaBatches(w http.ResponseWriter, r *http.Request, call *batchapi.Call) int {
	defer call.Close()
	call.ToOwner = h.ViaOwner
	switch status, err := call.Serve(w); {
	case errors.Is(err, batchapi.ErrForProvider):
		return h.serveVia(w, call.Unread())
	case status != 0 || err == nil:
		return h.batchServed(r, status, err)
	default:
		return h.rejectUpload(w, r, err)
	}
}

// rejectUpload is rejectVia for a body that may take minutes. It responds first, so that a client can stop sending.
func (h *handler) rejectUpload(w http.ResponseWriter, r *http.Request, err error) int {
	response := &bufferedResponse{header: w.Header()}
	status := h.viaError(response, r, err)
	if status == statusClientClosed {
		return status
	}
	_ = http.NewResponseController(w).EnableFullDuplex() // fails only where reading after the response needs no permission
	w.Header().Set("Content-Length", strconv.Itoa(response.Len()))
	w.WriteHeader(status)
	if httpcopy.NewWriter(w, writeTimeout).Send(response.Bytes()) == nil {
		mux.DiscardBody(w, r)
	}
	return status
}

// batchServed returns the status of a response that has been sent. It logs err, which has cut off that response.
func (h *handler) batchServed(r *http.Request, status int, err error) int {
	if err != nil && !errors.Is(err, httpcopy.ErrClient) && r.Context().Err() == nil {
		h.failures.Raise(r.Context(), err, "route", r.Pattern)
	}
	return status
}

// batchRoutes returns the operator's routes about batches. They need none of the credentials with which a batch was created, so an
// API token is not enough. A user token reaches the batches of its user.
func (h *handler) batchRoutes() []mux.Route {
	if h.Batches == nil {
		return nil
	}
	declare := func(pattern string, scope mux.UserScope, serve func(http.ResponseWriter, *http.Request) (int, error)) mux.Route {
		rt := h.declare(pattern, mux.Admin, func(w http.ResponseWriter, r *http.Request) int {
			w, done := socket.ResetOnAbort(w, r)
			defer done()
			status, err := serve(w, r)
			if status == 0 {
				r.SetPathValue("id", "") // the fault already names the batch
				return h.fail(w, r, err)
			}
			return h.batchServed(r, status, err)
		})
		rt.User = scope
		return rt
	}
	return []mux.Route{
		declare("GET /batches", mux.UserParam, h.Batches.List),
		declare("GET /batches/{id}", mux.UserInHandler, h.Batches.Get),
		declare("POST /batches/{id}/cancel", mux.UserInHandler, h.Batches.Cancel),
		declare("GET /batches/{id}/results", mux.UserInHandler, h.Batches.Results),
		declare("DELETE /batches/{id}", mux.UserInHandler, h.Batches.Delete),
		declare("GET /files", mux.UserParam, h.Batches.ListFiles),
		declare("DELETE /files/{id}", mux.UserInHandler, h.Batches.DeleteFile),
	}
}
