// Package transcripts serves the routes through which an operator or a user lists WebSocket sessions and exports or deletes transcripts.
package transcripts

import (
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

	"github.com/aquifer-fleet/aquifer/internal/network/httpjson"
	"github.com/aquifer-fleet/aquifer/internal/ratelog"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/mux"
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
	// Delete deletes a transcript of the Catalog.
	Delete func(context.Context, transcript.Key) (found bool, _ error)
	// Peers and SelfID are set only if each member has its own Catalog. That Catalog must list in the order of the keys, with
	// the last key that it examined as its cursor.
	Peers  Peers
	SelfID string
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
		route("GET /websocket/transcript", mux.Admin, mux.UserSession, rd.export),
		route("DELETE /websocket/transcript", mux.Admin, mux.NoUser, rd.serveDelete),
	}
	if rd.Peers != nil {
		routes = append(routes,
			route("POST "+peerListPath, mux.Peer, mux.NoUser, rd.listForPeer),
			route("POST "+peerDeletePath, mux.Peer, mux.NoUser, rd.deleteForPeer))
	}
	return routes
}

// session is the JSON form of a transcript.Summary.
type session struct {
	Key       string `json:"key"`
	SessionID string `json:"session_id,omitempty"`
	Node      string `json:"node,omitempty"`
	Epoch     uint64 `json:"epoch,string"`
	Records   uint64 `json:"records"`
	Trimmed   uint64 `json:"trimmed"`
	UpdatedAt int64  `json:"updated_at"`
	ExpiresAt int64  `json:"expires_at"`
}

func (rd *Reader) sessionOf(s transcript.Summary) session {
	return session{
		Key: s.Key.String(), SessionID: s.Session, Node: rd.SelfID, Epoch: s.Epoch, Records: s.Newest + 1 - s.Oldest, Trimmed: s.Oldest - 1,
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

// keyOf returns the transcript that the parameter session_id or key selects.
func keyOf(params url.Values) (transcript.Key, error) {
	id, key := params.Get("session_id"), params.Get("key")
	switch {
	case (id == "") == (key == ""):
		return transcript.Key{}, errors.New("exactly one of session_id and key is required")
	case key != "":
		return transcript.ParseKey(key)
	}
	return transcript.KeyOf(id), nil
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
