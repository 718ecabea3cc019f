package transcripts

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"net/http"

	"github.com/aquifer-fleet/aquifer/internal/network/httpjson"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

// exportQuery is a valid request for a transcript.
type exportQuery struct {
	session string // empty if the request has only the key
	key     transcript.Key
	after   protocol.Cursor // if not zero, it also selects the epoch
	limit   int             // 0 for none
}

func exportQueryOf(r *http.Request) (q exportQuery, err error) {
	params, err := paramsOf(r, "session_id", "key", "after", "limit")
	if err != nil {
		return q, err
	}
	q.session = params.Get("session_id")
	if q.key, err = keyOf(params); err != nil {
		return q, err
	}
	if q.after, err = protocol.ParseCursor(cmp.Or(params.Get("after"), "0-0")); err != nil {
		return q, fmt.Errorf("after: %w", err)
	}
	q.limit, err = limitOf(params, math.MaxInt32)
	return q, err
}

// export serves GET /websocket/transcript.
func (rd *Reader) export(w http.ResponseWriter, r *http.Request) {
	q, err := exportQueryOf(r)
	if err != nil {
		httpjson.Error(w, http.StatusBadRequest, err.Error())
		return
	}
	var owner string
	if rd.Peers != nil && q.session != "" {
		owner = rd.Peers.SessionOwnerID(q.session)
	}
	// After a change of members, this node may hold an earlier transcript of a session that another member records now.
	peersFirst := owner != "" && owner != rd.SelfID && q.after.IsZero()
	if peersFirst && rd.Peers.ToTranscriptHolder(w, r, owner) != 0 {
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), callTimeout)
	defer cancel()
	found, err := rd.Catalog.Stat(ctx, q.key)
	newest := found.StreamID(found.At(found.Newest))
	_, exists := found.Position(q.after)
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
	case rd.Peers != nil && !peersFirst && rd.Peers.ToTranscriptHolder(w, r, owner) != 0:
	case q.after.IsZero():
		httpjson.Error(w, http.StatusNotFound, noTranscript)
	default:
		httpjson.Error(w, http.StatusNotFound, fmt.Sprintf("the session has no transcript of epoch %d; it may have expired", q.after.Epoch))
	}
}
