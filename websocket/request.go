package websocket

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/net/http/httpguts"

	"github.com/aquifer-fleet/aquifer/internal/display"
	"github.com/aquifer-fleet/aquifer/internal/network/origin"
	"github.com/aquifer-fleet/aquifer/internal/sitesession"
	"github.com/aquifer-fleet/aquifer/websocket/internal/socket"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
)

// request is a valid handshake.
type request struct {
	session       string
	after         protocol.Cursor
	epoch         *uint64 // nil if not given
	gapMessage    bool    // a replay gap is reported on the socket
	heartbeats    bool
	live          bool // the socket shows the session's live jobs
	parts         bool // long messages are sent in parts
	relay         bool // the session may be unrecorded
	storeUnusable bool // the store must not grow, or the transcript is on an absent node
	upstream      *url.URL
	raw           bool         // the backend does not speak aqueduct.v1
	subprotocols  []string     // for a raw backend
	site          *siteRequest // nil at /websocket
	window        window
	inbox         bool // the session has no backend
}

// resumes reports whether the client has had a socket of this transcript.
func (q request) resumes() bool { return !q.after.IsZero() || q.epoch != nil }

// readsOnly reports whether the socket connects to no backend.
func (q request) readsOnly() bool { return q.inbox || q.window.until != nil }

// readsHistory reports whether the socket is of use without room for new entries. A page's named session then goes on
// unrecorded.
func (q request) readsHistory() bool {
	return q.readsOnly() || (q.site != nil && q.site.named && q.relay)
}

func isUpgrade(r *http.Request) bool {
	return r.Method == http.MethodGet &&
		httpguts.HeaderValuesContainsToken(r.Header["Connection"], "upgrade") &&
		httpguts.HeaderValuesContainsToken(r.Header["Upgrade"], "websocket")
}

// parse validates what a handshake says.
func (s *Server) parse(r *http.Request) (request, *rejection) {
	if site := sitesession.FromContext(r.Context()); site != nil {
		return parseSite(r, site)
	}
	offered := r.Header.Values("Sec-WebSocket-Protocol")
	if !httpguts.HeaderValuesContainsToken(offered, protocol.Subprotocol) {
		return request{}, invalid(fmt.Errorf("Sec-WebSocket-Protocol must include %s, got %.64q", protocol.Subprotocol, strings.Join(offered, ", ")))
	}
	q, err := parseQuery(r.URL.RawQuery)
	if err != nil {
		return q, invalid(err)
	}
	q.relay = q.relay && s.cfg.AllowUnrecorded && !q.readsOnly()
	named := r.Header.Get(protocol.HeaderUpstreamURL)
	hasBackend := named != "" || s.cfg.DefaultUpstream != ""
	if !hasBackend && !q.inbox {
		return q, invalid(errors.New(protocol.HeaderUpstreamURL + " is required"))
	}
	if page := r.Header.Get("Origin"); named == "" && !s.allowsOrigin(page, r.Host) {
		const rule = "the origin %.128q may not use the default backend or an inbox"
		return q, reject(http.StatusForbidden, fmt.Sprintf(rule, page))
	}
	if !hasBackend {
		q.upstream = new(url.URL)
		return q, nil
	}
	if q.upstream, err = ParseUpstream(cmp.Or(named, s.cfg.DefaultUpstream)); err != nil {
		return q, invalid(fmt.Errorf("%s %w", protocol.HeaderUpstreamURL, err))
	}
	if host := q.upstream.Hostname(); s.cfg.AllowHost != nil && !s.cfg.AllowHost(host) {
		return q, invalid(fmt.Errorf("%s must have an allowed host, got %.128q", protocol.HeaderUpstreamURL, host))
	}
	switch speaks := r.Header.Get(protocol.HeaderUpstreamProtocol); {
	case speaks == protocol.UpstreamRaw, speaks == "" && named == "" && s.cfg.DefaultUpstreamRaw:
		q.raw, q.subprotocols = true, backendSubprotocols(offered)
	case speaks != "" && speaks != protocol.Subprotocol:
		return q, invalid(fmt.Errorf("%s must be %q or %q, got %.64q", protocol.HeaderUpstreamProtocol, protocol.Subprotocol, protocol.UpstreamRaw, speaks))
	}
	return q, nil
}

// backendSubprotocols returns the offered subprotocols that are not meant for the node.
func backendSubprotocols(offered []string) (names []string) {
	for name := range strings.SplitSeq(strings.Join(offered, ","), ",") {
		if name = strings.TrimSpace(name); name != "" && !strings.HasPrefix(strings.ToLower(name), "aqueduct.") {
			names = append(names, name)
		}
	}
	return names
}

func parseQuery(raw string) (q request, err error) {
	params, err := url.ParseQuery(raw)
	if err != nil {
		return q, fmt.Errorf("the query string must be well-formed: %w", err)
	}
	q.session = params.Get(protocol.ParamSessionID)
	if err := sitesession.CheckName(q.session); err != nil {
		return q, err
	}
	if q.window, err = parseWindow(params); err != nil {
		return q, err
	}
	backend := params.Get(protocol.ParamBackend)
	if q.inbox = backend == protocol.BackendNone; backend != "" && !q.inbox {
		return q, fmt.Errorf("backend must be %q or absent, got %.64q", protocol.BackendNone, backend)
	}
	if q.after, err = protocol.ParseCursor(cmp.Or(params.Get(protocol.ParamAfter), "0-0")); err != nil {
		return q, fmt.Errorf("after: %w", err)
	}
	if text := params.Get(protocol.ParamEpoch); text != "" {
		epoch, err := strconv.ParseUint(text, 10, 64)
		if err != nil {
			return q, fmt.Errorf("epoch must be an unsigned integer, got %.64q", text)
		}
		q.epoch = &epoch
	}
	if q.heartbeats, err = parseSwitch(params, protocol.ParamHeartbeat); err != nil {
		return q, err
	}
	if q.parts, err = parseSwitch(params, "parts"); err != nil {
		return q, err
	}
	if q.live, err = parseSwitch(params, protocol.ParamLive); err != nil {
		return q, err
	}
	onFailure := params.Get(protocol.ParamOnStoreFailure)
	if q.relay = onFailure == protocol.OnStoreFailureRelay; onFailure != "" && !q.relay {
		return q, fmt.Errorf("on_store_failure must be %q or absent, got %.64q", protocol.OnStoreFailureRelay, onFailure)
	}
	onGap := params.Get(protocol.ParamOnGap)
	if q.gapMessage = onGap == protocol.OnGapMessage; onGap != "" && !q.gapMessage {
		return q, fmt.Errorf("on_gap must be %q or absent, got %.64q", protocol.OnGapMessage, onGap)
	}
	return q, nil
}

func parseSwitch(params url.Values, name string) (bool, error) {
	value := params.Get(name)
	if value != "" && value != "true" {
		return false, fmt.Errorf(`%s must be "true" or absent, got %.64q`, name, value)
	}
	return value != "", nil
}

// sessionOptions adds what the client has asked for. A bridge only relays heartbeats and parts, so that they test the whole path.
func (q request) sessionOptions(o socket.Options) socket.Options {
	o.Heartbeats, o.Parts = q.heartbeats, q.parts
	return q.clientOptions(o)
}

// clientOptions applies a site's limit on messages, and allows for base64 and escapes.
func (q request) clientOptions(o socket.Options) socket.Options {
	if q.site != nil {
		o.MaxMessageBytes = 2 * q.site.MaxMessageBytes
	}
	return o
}

// ParseUpstream parses a backend's URL. The error completes a sentence whose subject is the URL's name, and shows no credentials.
func ParseUpstream(raw string) (*url.URL, error) {
	const rule = "must be an absolute ws:// or wss:// URL"
	u, err := url.Parse(raw)
	if err != nil {
		return nil, errors.New(rule + ", got one that cannot be parsed")
	}
	if u.Scheme != "ws" && u.Scheme != "wss" || u.Hostname() == "" {
		return nil, fmt.Errorf("%s, got %.128q", rule, display.URL(raw))
	}
	return u, nil
}

// allowsOrigin keeps other sites' pages from reaching the default backend with a visitor's cookies. Only browsers send Origin.
func (s *Server) allowsOrigin(page, host string) bool {
	if u, err := url.Parse(page); page == "" || err == nil && u.Host != "" && origin.Equal(u.Host, host) {
		return true
	}
	return slices.ContainsFunc(s.cfg.AllowedOrigins, func(a string) bool { return a == "*" || strings.EqualFold(a, page) })
}

// forwardedHeader returns the client's header without hop-by-hop fields and those of the WebSocket and Aqueduct protocols.
func forwardedHeader(from http.Header) http.Header {
	header := make(http.Header)
	for name, values := range from {
		switch name {
		case "Connection", "Upgrade", "Host", "Keep-Alive", "Te", "Trailer", "Transfer-Encoding", "Content-Length",
			"Sec-Websocket-Key", "Sec-Websocket-Version", "Sec-Websocket-Extensions", "Sec-Websocket-Protocol":
			continue
		}
		internal := strings.HasPrefix(name, "X-Aqueduct-") || strings.HasPrefix(name, "X-Aquifer-") || strings.HasPrefix(name, "Proxy-")
		if !internal && !httpguts.HeaderValuesContainsToken(from["Connection"], name) {
			header[name] = values
		}
	}
	return header
}
