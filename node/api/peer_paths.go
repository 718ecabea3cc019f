package api

import (
	"net/http"
	"strings"

	"github.com/aquifer-fleet/aquifer/node/job"
)

// HeadersPrefix precedes the path of a request that a node forwards if the request has webhook_headers, or is a redrive that
// replaces headers. A node of a release without those has no such routes, whereas at the usual path it would drop the headers.
const HeadersPrefix = "/internal/headers"

// orderedPath is where a node forwards a job that has an order key. A release without order keys has no such route, whereas at the
// other paths it would run the job out of order.
const orderedPath = HeadersPrefix + "/jobs/ordered"

// forPeer returns the request with which a job goes to another node or region.
func forPeer(r *http.Request, q *job.Request) *http.Request {
	switch {
	case q.Ordered():
		return withPath(r, orderedPath)
	case len(q.WebhookHeaders) > 0:
		return withPath(r, HeadersPrefix+publicPath(r))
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
	return strings.TrimPrefix(r.URL.Path, HeadersPrefix)
}

func withPath(r *http.Request, path string) *http.Request {
	r = r.Clone(r.Context())
	r.URL.Path, r.URL.RawPath = path, ""
	return r
}
