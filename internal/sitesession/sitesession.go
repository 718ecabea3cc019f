// Package sitesession connects a route's port to the WebSocket session code. See docs/guides/replay.md.
//
// The node that has the visitor's connection decides who the visitor is, and turns the request into a handshake at PeerPath. Package
// websocket serves that like one at /websocket, and may bridge it to another node. The Site in the request's context replaces
// everything that a client of /websocket chooses for itself: the stored session ID and the backend.
//
// # The login page
//
// The response of login_path decides who opens, joins or resumes a named session:
//
//   - After a 200 with a string or a number in the field, that exact text is the user.
//   - After a redirect, a rejection such as 401, or a 200 whose field is missing, empty, null, false or 0, the visitor
//     is a guest.
//   - After a 404, 405 or 406, a body over 1 MiB or without JSON, or another type in the field, a new socket closes,
//     and one that is resuming tries again.
//   - After a 408, 429 or 5xx, or no response within 30 s, the client tries again.
//
// When a socket joins, the cookies that opened the backend's connection are checked too. If they have expired, or that
// check fails three times in a row, the connection closes.
//
// A user token, user_header and login_cookie also cover unnamed sockets: one closes at its next reconnect if that value
// has changed. With login_path, a named session belongs to that login together with the first two, and ignores
// login_cookie.
//
// # Shares
//
// One visitor may use at most 80 % of the sockets and held connections that other visitors leave free. Its transcripts
// count together when their store is short of room.
//
// # When a page's socket gets 1006
//
//   - The node with the backend's connection crashes: within about 5 s after the page reaches a node again. A firewall
//     that rejects connections to that node looks like a crash. A page that reaches no node gives up after ten minutes.
//   - That node stops responding: after 30 s, or 5 s with Valkey.
//   - The store fails or is full: the node relays without recording within 5 s. A named session's socket closes when
//     the store works again, because its history has a gap.
//   - Valkey fails after the socket has resumed once: an unnamed socket pauses, and closes after about 50 s. A named
//     one closes after about 10 s.
//
// With transcripts on the nodes' disks, a page that was away misses the recorded messages of a node that has ended,
// unless the node is back within 3 s.
package sitesession

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"regexp"
	"strings"
)

const (
	// PeerPath is where a node takes the handshakes that another has bridged.
	PeerPath = "/internal/replay"
	// ParamPrefix starts the names of the node's parameters at a site.
	ParamPrefix = "aqueduct_"
	// ParamNamed set to "true" makes a session ID a name, even if it is a random UUID.
	ParamNamed = "named"

	siteHeader = "X-Aquifer-Site"
)

// Site describes a visitor's handshake.
type Site struct {
	Route string
	// Scope is the Hash of everything but the ID that a session belongs to. HasLogin reports whether that includes a login.
	Scope    string
	HasLogin bool
	Login    Login
	// Address is that of a named session at the route's session_path, and otherwise zero. It has no User for a guest.
	Address Address
	// ID is that of the transcript, and HostName that of the Address, once the first node has located it.
	ID, HostName string
	// Inbox means that the session has no backend.
	Inbox bool
	// Visitor is whose share of the limits the session takes. Unlike a cookie, a client cannot choose it.
	Visitor string
	// Target is the path under /via/ and the query of the request to the backend, and Header holds its end-to-end headers.
	Target string
	Header http.Header

	// Each node sets the fields below for itself.
	*Limits
	// Dial returns a connection on which the route serves one WebSocket handshake for Target and Header, or one plain request.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
	// Release frees the socket's place at the port. A session that keeps the socket takes it, and leaves nil.
	Release func()
	// Status is that of the response, once the handshake has been served.
	Status int
}

// Limits apply to the sessions of all sites on a node.
type Limits struct {
	// MaxMessageBytes limits a backend's message, and half of a client's envelope.
	MaxMessageBytes int64
}

type siteKey struct{}

// NewContext returns the context of a site's handshake.
func NewContext(ctx context.Context, s *Site) context.Context {
	return context.WithValue(ctx, siteKey{}, s)
}

// FromContext returns the Site of a handshake, or nil at /websocket.
func FromContext(ctx context.Context) *Site {
	s, _ := ctx.Value(siteKey{}).(*Site)
	return s
}

// PeerHeader returns the header that carries s to another node.
func (s *Site) PeerHeader() http.Header {
	fields := url.Values{"route": {s.Route}, "scope": {s.Scope}, "visitor": {s.Visitor}, "target": {s.Target}}
	if s.HasLogin {
		fields.Set("login", "true")
	}
	if s.ID != "" {
		fields.Set("id", s.ID)
		fields.Set("host", s.HostName)
	}
	if s.Inbox {
		fields.Set("inbox", "true")
	}
	if s.Login.Path != "" {
		fields.Set("login_path", s.Login.Path)
		fields.Set("login_field", s.Login.Field)
		fields.Set("user", s.Login.User)
	}
	h := s.Header.Clone()
	h.Set(siteHeader, fields.Encode())
	return h
}

// FromPeer is the inverse of PeerHeader, but leaves Header to the caller.
func FromPeer(h http.Header) *Site {
	fields, _ := url.ParseQuery(h.Get(siteHeader)) // the caller rejects a Site without a route
	return &Site{
		Route: cmp.Or(fields.Get("route"), AddressOf(fields.Get("id")).Route), // v0.13.0 sends no route with an ID
		Scope: fields.Get("scope"), HasLogin: fields.Has("login"), Visitor: fields.Get("visitor"),
		Target: fields.Get("target"), Login: Login{Path: fields.Get("login_path"), Field: fields.Get("login_field"), User: fields.Get("user")},
		ID: fields.Get("id"), HostName: fields.Get("host"), Inbox: fields.Has("inbox"),
	}
}

// Hash returns a SHA-256 that differs for any two lists.
func Hash(parts ...string) string {
	h := sha256.New()
	for _, part := range parts {
		fmt.Fprintf(h, "%d:%s", len(part), part)
	}
	return hex.EncodeToString(h.Sum(nil))
}

var randomUUID = regexp.MustCompile(`^(?i)[0-9a-f]{8}-[0-9a-f]{4}-4[0-9a-f]{3}-[89ab][0-9a-f]{3}-[0-9a-f]{12}$`)

// IsRandom reports whether an ID is a UUID of version 4.
func IsRandom(id string) bool { return randomUUID.MatchString(id) }

// IsNamed reports whether the parameters of a handshake, without their prefix, select a named session.
func IsNamed(params url.Values) bool {
	return params.Get(ParamNamed) != "" || !IsRandom(params.Get("session_id"))
}

// StoredID returns the ID of the transcript. It starts with a space, so /websocket rejects it. A name and
// a secret ID never share a transcript, because only the sockets of a name are checked at the backend.
func (s *Site) StoredID(params url.Values) string {
	if s.ID != "" {
		return s.ID
	}
	var browser string
	if !s.HasLogin { // a site that has forgotten login_path may name its sessions after UUIDs that its users share
		browser = params.Get("client_key")
	}
	return " " + s.Route + " " + Hash(s.Scope, params.Get("session_id"), fmt.Sprint(IsNamed(params)), browser)
}

// SplitQuery separates the node's parameters, without their prefix, from the site's own query, which it leaves byte for byte.
func SplitQuery(raw string) (params url.Values, rest string) {
	params = make(url.Values)
	var theirs []string
	for pair := range strings.SplitSeq(raw, "&") {
		param, ours := strings.CutPrefix(pair, ParamPrefix)
		if !ours {
			theirs = append(theirs, pair)
			continue
		}
		name, value, _ := strings.Cut(param, "=")
		if decoded, err := url.QueryUnescape(value); err == nil { // dropping a malformed cursor would repeat the replay
			value = decoded
		}
		params.Add(name, value)
	}
	return params, strings.Join(theirs, "&")
}
