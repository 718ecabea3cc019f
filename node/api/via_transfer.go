package api

import (
	"context"
	"net/http"

	"github.com/aquifer-fleet/aquifer/node/internal/relay/sink"
)

// watchTransfer returns the writer and the request for a call that may have to end although its client stays: an upload that breaks
// off, or a standing stream at a shutdown. That also covers a stream that this node relays from the call's owner. The caller must call end.
func (h *handler) watchTransfer(w http.ResponseWriter, r *http.Request, t sink.Transfer) (_ http.ResponseWriter, _ *http.Request, end func()) {
	if t.Upload == nil && !t.MayStand {
		return w, r, func() {}
	}
	ctx, cancel := context.WithCancel(r.Context())
	if t.Upload != nil {
		t.Upload.Failed = cancel
		return w, r.WithContext(ctx), func() {
			_ = t.Upload.Finish() // the client has its response
			cancel()
		}
	}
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
	if w.transfer.Stands(status, w.Header()) {
		w.started()
	}
	w.ResponseWriter.WriteHeader(status)
}
