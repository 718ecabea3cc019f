package api

import (
	"net/http"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/node/internal/api/batchapi"
	"github.com/aquifer-fleet/aquifer/node/internal/api/crosssite"
	"github.com/aquifer-fleet/aquifer/node/internal/web/forwarded"
)

// checkPortMark returns the request to serve for one with forwarded.Header. A client under /via/ cannot set that header, because it
// would choose the backend's Host.
func checkPortMark(w http.ResponseWriter, r *http.Request) *http.Request {
	if forwarded.AtPort(r.Context()) || cluster.Forwarded(r.Context()) {
		crosssite.RemoveSandbox(w.Header())
		return r
	}
	r = r.Clone(r.Context())
	delete(r.Header, forwarded.Header)
	return r
}

// matchBatches is Batches.Match, but leaves every path of a route's port to the backend unless the route has batches: local.
func (h *handler) matchBatches(r *http.Request) *batchapi.Call {
	routes := h.Via.Routes()
	if forwarded.In(r.Header) {
		if route := routes.Of(r.URL.Path); route != nil && !route.LocalBatches {
			return nil
		}
	}
	return h.Batches.Match(routes, r)
}
