// Package mcpwire reads what a load balancer must know of the Model Context Protocol over HTTP: the session of a request or a
// response, and whether a message starts work.
//
// The Streamable HTTP transport has the session in a header. The older SSE transport announces a URL in the first event of its stream,
// and the official servers put the session in that URL's query.
//
// Revision 2026-07-28 has no sessions. A server that needs the user's input returns a request state, which the client
// echoes in a second request. By default, the SDK for Python seals it with a key that only that process has. A tool
// may also return a task, which the client polls. This package calls both a handle.
//
// After a restart, a node finds the server of a session or a handle by asking each in turn. A handle fails with its
// server, unless the servers share their task store or the key of their request states. Without a session,
// subscriptions/listen may reach another server than the one that runs a task, so a client should poll with tasks/get.
package mcpwire

import (
	"bytes"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"net/http"
	"strings"

	"github.com/aquifer-fleet/aquifer/internal/provider/contentcoding"
)

// The headers of the Streamable HTTP transport.
const (
	SessionHeader = "Mcp-Session-Id"
	VersionHeader = "Mcp-Protocol-Version"
)

// IsMCP reports whether the headers of a request show it to be MCP's. Those of a session's first request do not.
func IsMCP(h http.Header) bool { return h[SessionHeader] != nil || h[VersionHeader] != nil }

// IsSessionParameter reports whether a query parameter may name a session. Each official SDK spells it differently.
func IsSessionParameter(name string) bool {
	return name == "session_id" || strings.EqualFold(name, "sessionId")
}

// SessionInQuery returns the session in a URL of the SSE transport, or "". Other APIs have parameters of the same name.
func SessionInQuery(url string) string {
	_, query, _ := strings.Cut(url, "?")
	for parameter := range strings.SplitSeq(query, "&") {
		if name, value, _ := strings.Cut(parameter, "="); IsSessionParameter(name) {
			return value
		}
	}
	return ""
}

// Kind is the kind of a JSON-RPC message.
type Kind uint8

// The kinds.
const (
	// Other is anything but a single valid message.
	Other Kind = iota
	// Request may start work.
	Request
	// OneWay is a response or a notification, which a server only acknowledges.
	OneWay
)

// present records that a member exists, without a copy of its value.
type present bool

// UnmarshalJSONFrom implements json.UnmarshalerFrom.
func (p *present) UnmarshalJSONFrom(d *jsontext.Decoder) error {
	*p = true
	return d.SkipValue()
}

// KindOf classifies a body. A duplicate member in any spelling makes it Other, because a server might read the other value.
func KindOf(body []byte) Kind {
	var m struct {
		JSONRPC, Method   string
		ID, Result, Error present
	}
	if json.Unmarshal(body, &m, json.MatchCaseInsensitiveNames(true)) != nil || m.JSONRPC == "" {
		return Other
	}
	isResponse := m.Method == "" && bool(m.Result || m.Error)
	isNotification := strings.HasPrefix(m.Method, "notifications/") && !bool(m.ID)
	switch {
	case isResponse, isNotification:
		return OneWay
	case m.Method != "" && bool(m.ID):
		return Request
	}
	return Other
}

// maxOpening is how much of a stream is searched for the endpoint event, in bytes.
const maxOpening = 4 << 10

// WatchEndpoint wraps the body of an event stream. If that starts with an endpoint event, Read calls found with the session before it
// returns the end of the event.
func WatchEndpoint(resp *http.Response, found func(session string)) {
	contentcoding.Tee(resp, &endpointScanner{found: found})
}

type endpointScanner struct {
	found   func(session string) // nil once the search is over
	opening []byte
}

// Write implements io.Writer.
func (s *endpointScanner) Write(p []byte) (int, error) {
	if s.found == nil {
		return len(p), nil
	}
	s.opening = append(s.opening, p[:min(len(p), maxOpening-len(s.opening))]...)
	fields, data, _ := bytes.Cut(s.opening, []byte("data:"))
	url, _, complete := bytes.Cut(data, []byte("\n"))
	if complete && bytes.Contains(fields, []byte("endpoint")) {
		if session := SessionInQuery(string(bytes.TrimSpace(url))); session != "" {
			s.found(session)
		}
	}
	if complete || len(s.opening) == maxOpening {
		*s = endpointScanner{}
	}
	return len(p), nil
}
