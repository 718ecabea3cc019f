package api

import (
	"net/http"
	"strings"

	"github.com/aquifer-fleet/aquifer/node/internal/apiwire"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/mux"
)

// v0.12.0 forwards a job with a delay, an order key or webhook_headers, and a redrive with headers, at paths of their
// own. This release forwards them at their public paths, so this file can go with the support for v0.12.0.
const (
	delayedPath = "/internal/jobs/delayed"
	orderedPath = apiwire.HeadersPrefix + "/jobs/ordered"
)

// v0120Routes returns the routes that only v0.12.0 uses.
func (h *handler) v0120Routes() []mux.Route {
	return []mux.Route{
		h.declare("POST "+orderedPath, mux.Peer, h.submit),
		h.declare("POST "+delayedPath, mux.Peer, h.submit),
		h.declare("POST "+apiwire.HeadersPrefix+"/jobs", mux.Peer, h.submit),
		h.declare("POST "+apiwire.HeadersPrefix+"/proxy", mux.Peer, h.proxy),
		h.declare("POST "+apiwire.HeadersPrefix+"/jobs/{id}/redrive", mux.Peer, h.redrive),
		h.declare("POST "+apiwire.HeadersPrefix+"/jobs/{id}/webhook/redrive", mux.Peer, h.redeliver),
	}
}

// publicPath returns the path at which the client has sent a request that v0.12.0 may have forwarded.
func publicPath(r *http.Request) string {
	if r.URL.Path == delayedPath || r.URL.Path == orderedPath {
		return "/jobs"
	}
	return strings.TrimPrefix(r.URL.Path, apiwire.HeadersPrefix)
}
