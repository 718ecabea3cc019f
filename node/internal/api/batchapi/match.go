package batchapi

import (
	"net/http"
	"net/url"
	"regexp"
	"strings"

	"github.com/aquifer-fleet/aquifer/internal/network/httpcopy"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
)

// reservedSegment precedes the paths that the node serves on every route, and that never reach the provider.
const reservedSegment = "/_aquifer"

// forwardedEnd ends the path at which the creation of a batch is forwarded.
const forwardedEnd = reservedSegment + "/batches"

var (
	// reservedPath and localPath split the path after a route's name into the prefix, the collection and the rest.
	reservedPath = regexp.MustCompile(`^(.*?)` + reservedSegment + `/(files|batches)(?:/(.*))?$`)
	// In localPath, the prefix must end as the base URLs of OpenAI-compatible APIs do. That leaves /v1/messages/batches,
	// /v1/vector_stores/ID/files and Gemini's /v1beta/files to the provider.
	localPath = regexp.MustCompile(`^(|.*?/(?:v\d+|openai|api))/+(files|batches)(?:/(.*))?$`)
)

// Match returns the Call for a request to a named route, or nil if the request is not for the Files and Batches API. a may be nil.
func (a *API) Match(routes routing.Table, r *http.Request) *Call {
	if a == nil || !strings.Contains(r.URL.Path, "/files") && !strings.Contains(r.URL.Path, "/batches") {
		return nil
	}
	u := *r.URL
	u.RawPath = routing.EscapeRawPath(u.RawPath)
	name, path, _ := strings.Cut(strings.TrimPrefix(u.EscapedPath(), routing.Prefix), "/")
	route := routes[name]
	if route == nil || httpcopy.IsWebSocket(r.Header) {
		return nil
	}
	path = "/" + path
	parts := reservedPath.FindStringSubmatch(path)
	reserved := parts != nil
	if !reserved && route.LocalBatches {
		parts = localPath.FindStringSubmatch(path)
	}
	if parts == nil {
		return nil
	}
	c := &Call{api: a, r: r, routes: routes, route: route, reserved: reserved, collection: parts[2]}
	c.recorded.dir, c.recorded.hasRoom = a.TempDir, a.Service.CheckVolume
	c.prefix = strings.TrimRight(parts[1], "/")
	c.id, c.action, _ = strings.Cut(strings.TrimSuffix(parts[3], "/"), "/")
	return c
}

// path returns the escaped path of an ordinary call that has the request's prefix and ends with end.
func (c *Call) path(end string) string { return routing.Prefix + c.route.Name + c.prefix + end }

// forwarded returns the creation of a batch as the tenant's owner gets it.
func (c *Call) forwarded() *http.Request {
	r := c.r.Clone(c.r.Context())
	r.URL.RawPath = c.path(forwardedEnd)
	r.URL.Path, _ = url.PathUnescape(r.URL.RawPath) // the prefix comes from URL.EscapedPath
	return r
}
