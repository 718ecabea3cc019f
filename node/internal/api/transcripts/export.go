package transcripts

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"net/http"
	"slices"
	"strings"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/internal/network/httpjson"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/exchange"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
	"github.com/aquifer-fleet/aquifer/websocket"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
	"github.com/aquifer-fleet/aquifer/websocket/transcript/transcriptmove"
)

// exportQuery is a valid request for a transcript.
type exportQuery struct {
	selection
	after protocol.Cursor // if not zero, it also selects the epoch
	limit int             // 0 for none
	// unlocated is the error of the search for the session's current transcript.
	unlocated error
}

// exportQueryOf also reduces the request's query to what any node can serve without the request's token.
func (rd *Reader) exportQueryOf(r *http.Request) (q exportQuery, err error) {
	params, err := paramsOf(r, slices.Concat(selectorParams, []string{"after", "limit"})...)
	if err != nil {
		return q, err
	}
	if q.selection, err = rd.selectionOf(r, params); err != nil {
		return q, err
	}
	maps.DeleteFunc(params, func(name string, _ []string) bool { return name != "key" && slices.Contains(selectorParams, name) })
	if q.session != "" {
		params.Set("session_id", q.session)
	}
	if q.session != "" && q.scope == fanout.Fleet && !params.Has("after") && rd.hasOtherStores() {
		// Of several transcripts, the one that a client would get. After an error, any is better than none.
		var current websocket.Applied
		if current, q.unlocated = rd.Server.Apply(r.Context(), websocket.Change{Session: q.session}); current.Epoch != 0 {
			params.Set("after", protocol.Cursor{Epoch: current.Epoch}.String())
		}
	}
	r.URL.RawQuery = params.Encode()
	if q.after, err = protocol.ParseCursor(cmp.Or(params.Get("after"), "0-0")); err != nil {
		return q, fmt.Errorf("after: %w", err)
	}
	q.limit, err = limitOf(params, math.MaxInt32)
	return q, err
}

func (rd *Reader) hasOtherStores() bool { return rd.Peers != nil || rd.OtherRegions.Router != nil }

// export serves GET /websocket/transcript.
func (rd *Reader) export(w http.ResponseWriter, r *http.Request) {
	q, err := rd.exportQueryOf(r)
	if err != nil {
		rejectRequest(w, err)
		return
	}
	var owner string
	hasPeers := rd.Peers != nil && q.scope != fanout.Node
	if hasPeers && q.session != "" {
		owner = rd.Peers.SessionOwnerID(q.session)
	}
	// After a change of members, this node may hold an earlier transcript of a session that another member records now.
	peersFirst := owner != "" && owner != rd.SelfID && q.after.IsZero()
	if peersFirst && rd.Peers.ToTranscriptHolder(w, r, owner) != 0 {
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), callTimeout)
	defer cancel()
	unsettled := rd.unsettled() // first, because it may end with the transcript's arrival
	found, err := rd.Catalog.Stat(ctx, q.key)
	newest := found.StreamID(found.At(found.Newest))
	_, exists := found.Position(q.after)
	forwarded := cluster.Forwarded(r.Context()) // its sender asks the other members
	switch held := found.Epoch != 0 && (q.after.IsZero() || q.after.Epoch == found.Epoch); {
	case err != nil:
		rd.storeFailed(w, r, err)
	case held && q.after.Seq > newest.Seq:
		httpjson.Error(w, http.StatusConflict, fmt.Sprintf("after must be at most %s, got %s", newest, q.after))
	case held && !exists:
		httpjson.Error(w, http.StatusConflict, fmt.Sprintf("after must be the cursor of a record, got %s, which the store has lost", q.after))
	case held:
		found.Session = cmp.Or(found.Session, q.session)
		rd.writeLines(w, r, found, q)
	case hasPeers && !peersFirst && rd.Peers.ToTranscriptHolder(w, r, owner) != 0:
	case q.scope == fanout.Fleet && rd.exportFromRegions(w, r):
	case unsettled != nil:
		writeTemporary(w, unsettled)
	case !forwarded && q.unlocated != nil && !errors.Is(q.unlocated, transcriptmove.ErrMoving): // a former member may have it
		writeTemporary(w, q.unlocated)
	case !forwarded && len(rd.membersWithDisks(q.scope)) > 0:
		writeTemporary(w, fmt.Errorf("the transcript may be on nodes that have yet to move it to Valkey: %s",
			strings.Join(rd.membersWithDisks(q.scope), ", ")))
	case q.after.IsZero():
		httpjson.Error(w, http.StatusNotFound, noTranscript)
	default:
		httpjson.Error(w, http.StatusNotFound, fmt.Sprintf("the session has no transcript of epoch %d; it may have expired", q.after.Epoch))
	}
}

// exportFromRegions relays the first response of another region that is not a 404, or names the regions that have not
// responded. It returns false if it wrote nothing.
func (rd *Reader) exportFromRegions(w http.ResponseWriter, r *http.Request) (relayed bool) {
	var silent []string
	for _, region := range rd.Fleet.OtherRegions() {
		call := exchange.Call{Method: http.MethodGet, Path: r.URL.RequestURI()}
		err := rd.OtherRegions.Do(r.Context(), region, call, func(resp *http.Response) error {
			if relayed = resp.StatusCode != http.StatusNotFound; relayed {
				for _, name := range []string{"Content-Type", "X-Content-Type-Options", "Retry-After"} {
					w.Header()[name] = resp.Header[name]
				}
				w.WriteHeader(resp.StatusCode)
				_, _ = io.Copy(w, resp.Body) // an export that is cut lacks its last line
			}
			return nil
		})
		if relayed {
			return true
		}
		if err != nil {
			silent = append(silent, region)
		}
	}
	if len(silent) > 0 {
		writeTemporary(w, fmt.Errorf("the transcript may be in a region that is unavailable: %s", strings.Join(silent, ", ")))
	}
	return len(silent) > 0
}
