package api

import (
	"net/http"
	"strings"

	"github.com/aquifer-fleet/aquifer/node/internal/apiwire"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// orderedPath is where a node forwards a job that has an order key. A release without order keys has no such route, whereas at the
// other paths it would run the job out of order.
const orderedPath = apiwire.HeadersPrefix + "/jobs/ordered"

// forPeer returns the request with which a job goes to another node or region.
func forPeer(r *http.Request, q *job.Request) *http.Request {
	switch {
	case q.Ordered():
		return withPath(r, orderedPath)
	case len(q.WebhookHeaders) > 0:
		return withPath(r, apiwire.HeadersPrefix+publicPath(r))
	case q.HasDelay():
		return withPath(r, DelayedPath)
	default:
		return r
	}
}

// publicPath returns the path at which the client has sent a request that a peer may have forwarded.
func publicPath(r *http.Request) string {
	if r.URL.Path == DelayedPath || r.URL.Path == orderedPath {
		return "/jobs"
	}
	return strings.TrimPrefix(r.URL.Path, apiwire.HeadersPrefix)
}

func withPath(r *http.Request, path string) *http.Request {
	r = r.Clone(r.Context())
	r.URL.Path, r.URL.RawPath = path, ""
	return r
}
