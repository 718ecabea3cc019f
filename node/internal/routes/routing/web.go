package routing

import (
	"bytes"
	"encoding/json"
	"net/http"
	"slices"
	"strings"

	"github.com/aquifer-fleet/aquifer/internal/network/httpcopy"
	"github.com/aquifer-fleet/aquifer/internal/provider/contentcoding"
	"github.com/aquifer-fleet/aquifer/internal/wire/mcpwire"
	"github.com/aquifer-fleet/aquifer/node/internal/dispatch/sink"
	"github.com/aquifer-fleet/aquifer/node/internal/web/forwarded"
	"github.com/aquifer-fleet/aquifer/node/internal/web/upload"
	"github.com/aquifer-fleet/aquifer/node/job"
)

const (
	// DefaultMaxBody is the MaxBodyBytes of a route for which no operator has chosen one.
	DefaultMaxBody = 32 << 20
	// maxBufferedUpload is the size up to which the node keeps a plain call's body, so that it can forward and resend the call.
	maxBufferedUpload = 1 << 20

	mcpListen = "subscriptions/listen"
)

// servesAnyHTTP reports whether a request has arrived at the route's own port, or the route has api: http.
func (r *Route) servesAnyHTTP(h http.Header) bool { return r.PlainHTTP || forwarded.In(h) }

// StreamsAbove returns the size above which the body of a request streams to the backend unread, or 0 if it never does. h holds the
// client's headers.
func (r *Route) StreamsAbove(q *job.Request, h http.Header) int64 {
	switch {
	case !r.servesAnyHTTP(h), r.limitsBody, r.RestrictsUsers():
		return 0
	case mcpwire.IsMCP(h): // the search for its server may need the body again
		return DefaultMaxBody
	case !r.MayAddressModel(q):
		return maxBufferedUpload
	case r.HasKeys: // its tokens must be counted
		return 0
	}
	return DefaultMaxBody
}

// Transfer returns how the bodies of a request pass, once its body is in q or in body. It also marks a web request, and leaves its
// Idempotency-Key and Prefer to the backend.
func (r *Route) Transfer(q *job.Request, h http.Header, body *upload.Body, decoding *contentcoding.Limiter) sink.Transfer {
	if !r.servesAnyHTTP(h) {
		return sink.Transfer{MayStand: q.Attached && opensMCPStream(q, h) && r.IsPlain(q, q.Body)}
	}
	plain := body != nil || !r.MayAddressModel(q)
	if !plain {
		content, release := decoding.Content(q.Body, h.Get("Content-Encoding"))
		plain = r.IsPlain(q, content)
		release()
	}
	if !plain {
		return sink.Transfer{}
	}
	if !q.Attached {
		q.Headers = r.jobHeaders(h, false)
		Attach(q)
	}
	q.Web = true
	if httpcopy.IsWebSocket(h) {
		return sink.Transfer{Web: true, HangUpCancels: true}
	}
	opensStream := q.Method == http.MethodGet || opensMCPStream(q, h)
	hangUpCancels := mcpwire.IsSessionless(h.Get(mcpwire.VersionHeader))
	return sink.Transfer{Web: true, MayStand: opensStream && body == nil, HangUpCancels: hangUpCancels, Upload: body}
}

// atPort reports whether a request has arrived at its route's own port, on any node.
func atPort(q *job.Request) bool {
	return slices.ContainsFunc(q.Headers, func(h job.Header) bool { return h.Name == forwarded.Header })
}

func isBrowser(q *job.Request) bool {
	agent, _ := q.Header("User-Agent")
	return strings.HasPrefix(agent, "Mozilla/") && !strings.Contains(agent, "PowerShell/")
}

// isNavigation reports whether a browser has sent a request to load a page or to submit a form. That includes the files without which
// it does not show the page. Browsers send the Sec-Fetch headers only over HTTPS and to localhost.
func isNavigation(q *job.Request) bool {
	if mode, stated := q.Header("Sec-Fetch-Mode"); stated {
		destination, _ := q.Header("Sec-Fetch-Dest")
		return mode == "navigate" || slices.Contains([]string{"style", "script", "font", "image"}, destination)
	}
	if !isBrowser(q) {
		return false
	}
	accept, _ := q.Header("Accept")
	prefers := func(types string) bool { return strings.HasPrefix(accept, types) }
	path, _, _ := strings.Cut(q.URL, "?")
	return prefers("text/html,application/xhtml+xml") || prefers("text/css") || prefers("image/") || strings.HasSuffix(path, ".js")
}

// opensMCPStream reports whether a request asks for the stream on which an MCP server sends its own messages.
func opensMCPStream(q *job.Request, h http.Header) bool {
	isMCP := mcpwire.IsMCP(h)
	if q.Method == http.MethodGet {
		path, _, _ := strings.Cut(q.URL, "?")
		return isMCP || strings.HasSuffix(path, "/sse") // the older transport has no header of its own
	}
	if !isMCP || !bytes.Contains(q.Body, []byte("subscriptions")) {
		return false
	}
	var message struct {
		Method string `json:"method"`
	}
	return json.Unmarshal(q.Body, &message) == nil && message.Method == mcpListen
}
