package api

import (
	"context"
	"net/http"

	"github.com/aquifer-fleet/aquifer/node/internal/dispatch/sink"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/answers"
	"github.com/aquifer-fleet/aquifer/node/internal/web/upload"
)

// watchUpload returns a request that also ends if its upload breaks off. body may be nil. The caller must call end.
func watchUpload(r *http.Request, body *upload.Body) (_ *http.Request, end func()) {
	if body == nil {
		return r, func() {}
	}
	ctx, cancel := context.WithCancel(r.Context())
	body.Failed = cancel
	return r.WithContext(ctx), func() {
		_ = body.Finish() // the client has its response
		cancel()
	}
}

// watchStanding returns a writer, and a request that ends at a shutdown if its response is a standing stream. That also covers a stream
// that this node relays from the call's owner. The caller must call end.
func (h *handler) watchStanding(w http.ResponseWriter, r *http.Request, t sink.Transfer) (_ http.ResponseWriter, _ *http.Request, end func()) {
	if !t.MayStand {
		return w, r, func() {}
	}
	ctx, cancel := context.WithCancel(r.Context())
	closeWithSockets := func() {
		stop := h.Via.OnCloseSockets(cancel)
		context.AfterFunc(ctx, func() { stop() })
	}
	return &standingWatcher{w, t, closeWithSockets}, r.WithContext(ctx), cancel
}

// standingWatcher reports the start of a standing stream.
type standingWatcher struct {
	http.ResponseWriter
	transfer sink.Transfer
	started  func()
}

// Unwrap is for http.ResponseController.
func (w *standingWatcher) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// WriteHeader implements http.ResponseWriter.
func (w *standingWatcher) WriteHeader(status int) {
	if w.transfer.Stands(status, w.Header()) && w.Header()[answers.FiniteHeader] == nil {
		w.started()
	}
	w.ResponseWriter.WriteHeader(status)
}
