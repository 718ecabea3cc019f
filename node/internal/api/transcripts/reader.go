// Package transcripts serves the routes through which a server, an operator or a user appends to WebSocket sessions,
// lists them, and exports or deletes transcripts.
package transcripts

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"time"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/internal/caller"
	"github.com/aquifer-fleet/aquifer/internal/network/httpjson"
	"github.com/aquifer-fleet/aquifer/internal/ratelog"
	"github.com/aquifer-fleet/aquifer/internal/sitesession"
	"github.com/aquifer-fleet/aquifer/node/internal/api/auth"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/membership"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/bodymem"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/exchange"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/mux"
	"github.com/aquifer-fleet/aquifer/websocket"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

// callTimeout limits one call to the store or to another node.
const callTimeout = 5 * time.Second

// Peers reaches the other members of a cluster.
type Peers interface {
	PeerIDs() []string
	// TranscriptHolders returns the members that may have transcripts: those of failed that are not cleared, and those that are away.
	TranscriptHolders(failed []string) []string
	Post(ctx context.Context, id, path string, body []byte) ([]byte, error)
	SessionOwnerID(session string) string
	// ToTranscriptHolder relays the first response of another member that is not a 404. It returns 0 if it wrote nothing.
	ToTranscriptHolder(w http.ResponseWriter, r *http.Request, first string) int
}

// Reader serves the routes.
type Reader struct {
	// Catalog is nil if WebSockets are disabled.
	Catalog transcript.Catalog
	// Server has the Catalog.
	Server          *websocket.Server
	MaxMessageBytes int64
	// Memory is the budget for the bodies of appends.
	Memory bodymem.Budget
	// CheckSession returns an error unless a socket could open a session.
	CheckSession func(sitesession.Address) error
	// PendingJobs counts this node's jobs that are yet to write to a user's sessions.
	PendingJobs func(ctx context.Context, user string) (int, error)
	// Fleet reaches all other nodes. Its Regions are those of OtherRegions, which has no Router without regions.
	Fleet        *fanout.Peers
	OtherRegions exchange.Regions
	Region       string
	// Peers and SelfID are set only if each member has its own Catalog. That Catalog must list in the order of the keys, with
	// the last key that it examined as its cursor.
	Peers  Peers
	SelfID string
	// Copies is nil unless the transcripts have copies at a holder.
	Copies Copies
	// MembersWithDisks and Migrating are set only if the Catalog is in Valkey. They return the other members that have not
	// moved all their transcripts there, and whether this node has not.
	MembersWithDisks func() []string
	Migrating        func() bool

	Logger *slog.Logger

	logLimit ratelog.Limiter
}

// Routes returns the routes.
func (rd *Reader) Routes() []mux.Route {
	route := func(pattern string, access mux.Access, scope mux.UserScope, serve http.HandlerFunc) mux.Route {
		if rd.Catalog == nil {
			serve = func(w http.ResponseWriter, _ *http.Request) {
				httpjson.Error(w, http.StatusNotFound, "WebSockets are disabled on this node")
			}
		}
		return mux.Route{Pattern: pattern, Access: access, User: scope, Handler: serve}
	}
	routes := []mux.Route{
		route("GET /websocket/sessions", mux.Admin, mux.UserInHandler, rd.list),
		route("DELETE /websocket/sessions", mux.Admin, mux.NoUser, rd.deleteOfUser),
		route("POST /websocket/messages", mux.API, mux.UserInHandler, rd.serveAppend),
		route("POST "+peerUserPath, mux.Peer, mux.NoUser, rd.userForPeer),
		route("GET /websocket/transcript", mux.Admin, mux.UserInHandler, rd.export),
		route("DELETE /websocket/transcript", mux.Admin, mux.NoUser, rd.serveDelete),
	}
	if rd.Peers != nil {
		routes = append(routes,
			route("POST "+peerListPath, mux.Peer, mux.NoUser, rd.listForPeer),
			route("POST "+peerDeletePath, mux.Peer, mux.NoUser, rd.deleteForPeer))
	}
	return routes
}

// membersWithDisks returns the members in a scope whose transcripts this node can neither list nor delete.
func (rd *Reader) membersWithDisks(scope fanout.Scope) []string {
	if rd.MembersWithDisks == nil || scope == fanout.Node {
		return nil
	}
	return rd.MembersWithDisks()
}

// session is the JSON form of a transcript.Summary.
type session struct {
	Key       string `json:"key"`
	SessionID string `json:"session_id,omitempty"`
	UserID    string `json:"user_id,omitempty"`
	Route     string `json:"route,omitempty"`
	Host      string `json:"host,omitempty"`
	Region    string `json:"region,omitempty"`
	Node      string `json:"node,omitempty"`
	Epoch     uint64 `json:"epoch,string"`
	Records   uint64 `json:"records"`
	Trimmed   uint64 `json:"trimmed"`
	UpdatedAt int64  `json:"updated_at"`
	ExpiresAt int64  `json:"expires_at"`
}

func (rd *Reader) sessionOf(s transcript.Summary) session {
	a := sitesession.AddressOf(s.Session)
	return session{
		SessionID: a.Name, UserID: a.User, Route: a.Route, Host: a.Host, Region: rd.Region,
		Key: s.Key.String(), Node: rd.SelfID, Epoch: s.Epoch, Records: s.Newest + 1 - s.Oldest, Trimmed: s.Oldest - 1,
		UpdatedAt: s.Updated.UnixMilli(), ExpiresAt: s.Expires.UnixMilli(),
	}
}

const noTranscript = "the session has no transcript; it may have expired"

// storeFailure is what a client sees of a store's error, which may name paths and addresses.
const storeFailure = "the transcript store is unavailable"

func (rd *Reader) storeFailed(w http.ResponseWriter, r *http.Request, err error) {
	rd.warn(r.Context(), err)
	w.Header().Set("Retry-After", "1")
	httpjson.Error(w, http.StatusServiceUnavailable, storeFailure)
}

func (rd *Reader) warn(ctx context.Context, err error) {
	if ctx.Err() != nil {
		return
	}
	if _, ok := rd.logLimit.Allow(time.Minute); ok {
		rd.Logger.WarnContext(ctx, "reading transcripts failed", "error", err)
	}
}

// paramsOf parses the query string. It rejects unknown and repeated parameters.
func paramsOf(r *http.Request, known ...string) (url.Values, error) {
	params, err := url.ParseQuery(r.URL.RawQuery)
	if err != nil {
		return nil, fmt.Errorf("the query string must be well-formed: %w", err)
	}
	for _, name := range slices.Sorted(maps.Keys(params)) {
		if !slices.Contains(known, name) {
			return nil, fmt.Errorf("a parameter must be one of %v, got %.64q", known, name)
		}
		if n := len(params[name]); n > 1 {
			return nil, fmt.Errorf("%s must appear only once, got it %d times", name, n)
		}
	}
	return params, nil
}

// statusError is a request's fault other than a 400.
type statusError struct {
	status int
	text   string
}

func (e *statusError) Error() string { return e.text }

// rejection returns the response for a request's fault.
func rejection(err error) outcome {
	o := outcome{HTTPStatus: http.StatusBadRequest, Response: errorBody{err.Error()}}
	if other, ok := errors.AsType[*statusError](err); ok {
		o.HTTPStatus = other.status
	}
	if o.HTTPStatus == http.StatusServiceUnavailable {
		o.RetryAfterSeconds = 1
	}
	return o
}

func rejectRequest(w http.ResponseWriter, err error) { rejection(err).write(w) }

// userOf returns the user of the request's token, or else the parameter user_id.
func userOf(r *http.Request, params url.Values) (string, error) {
	user, named := caller.User(r.Context()), params.Get("user_id")
	switch {
	case params.Has("user_id") && named == "": // a script's unset variable must not select all users
		return "", errors.New(`user_id must be absent or a user's ID, got ""`)
	case user != "" && named != "" && named != user:
		return "", &statusError{http.StatusForbidden, auth.OtherUser("user_id", user, named)}
	}
	return cmp.Or(user, named), nil
}

// addressOf returns the session that the parameters name.
func (rd *Reader) addressOf(r *http.Request, params url.Values) (a sitesession.Address, err error) {
	a = sitesession.AddressIn(params.Get("session_id"), params)
	if a.User, err = userOf(r, params); err != nil {
		return a, err
	}
	return a, rd.CheckSession(a)
}

// selection is the transcript that a request names.
type selection struct {
	session string // empty if the request has only the key
	key     transcript.Key
	scope   fanout.Scope
}

// selectorParams are those of selectionOf.
var selectorParams = []string{"session_id", "key", "user_id", "route", "host", "scope"}

// selectionOf takes any stored ID as a session_id, unless the request has a user.
func (rd *Reader) selectionOf(r *http.Request, params url.Values) (s selection, err error) {
	if s.scope, err = scopeOf(r, params, fanout.Fleet); err != nil {
		return s, err
	}
	s.session = params.Get("session_id")
	isAddress := caller.User(r.Context()) != "" || params.Has("user_id") || params.Has("route") || params.Has("host")
	switch key := params.Get("key"); {
	case params.Has("key") && caller.User(r.Context()) != "": // a key is a hash, which does not show the session's user
		return s, &statusError{http.StatusForbidden, "a user token must select a session by session_id, got key"}
	case (s.session == "") == (key == ""):
		return s, errors.New("exactly one of session_id and key is required")
	case key != "" && isAddress:
		return s, errors.New("user_id, route and host require session_id, got key")
	case key != "":
		s.key, err = transcript.ParseKey(key)
		return s, err
	case isAddress:
		a, err := rd.addressOf(r, params)
		if err != nil {
			return s, err
		}
		s.session, err = rd.Server.Locate(r.Context(), a, false)
		switch {
		case errors.Is(err, websocket.ErrHostRequired):
			return s, err
		case err != nil:
			return s, &statusError{http.StatusServiceUnavailable, err.Error()}
		}
	}
	s.key = transcript.KeyOf(s.session)
	return s, nil
}

// scopeOf returns the parameter scope. Another node's request does not leave this region.
func scopeOf(r *http.Request, params url.Values, fallback fanout.Scope) (fanout.Scope, error) {
	if _, forwarded := cluster.HopOf(r); forwarded || membership.FromPeer(r) {
		fallback = fanout.Region
	}
	return fanout.ParseScope(params.Get("scope"), fallback)
}

// limitOf returns the parameter limit, or 0 if it is absent.
func limitOf(params url.Values, most int) (int, error) {
	text := params.Get("limit")
	if text == "" {
		return 0, nil
	}
	n, err := strconv.Atoi(text)
	if err != nil || n < 1 || n > most {
		return 0, fmt.Errorf("limit must be an integer between 1 and %d, got %.64q", most, text)
	}
	return n, nil
}
