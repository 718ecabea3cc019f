package transcripts

import (
	"context"
	"fmt"
	"net/http"
	"strings"

	"github.com/aquifer-fleet/aquifer/internal/network/httpjson"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/exchange"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

// peerDeletePath deletes a transcript only at the node that serves it.
const peerDeletePath = "/internal/websocket/delete"

// peerDeletion is the request and the response of peerDeletePath.
type peerDeletion struct {
	Key   transcript.Key `cbor:"1,keyasint"`
	Found bool           `cbor:"2,keyasint"`
}

// serveDelete serves DELETE /websocket/transcript.
func (rd *Reader) serveDelete(w http.ResponseWriter, r *http.Request) {
	var key transcript.Key
	params, err := paramsOf(r, "session_id", "key")
	if err == nil {
		key, err = keyOf(params)
	}
	if err != nil {
		httpjson.Error(w, http.StatusBadRequest, err.Error())
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), callTimeout)
	defer cancel()
	found, missed, err := rd.deleteEverywhere(ctx, key)
	if !found && len(missed) == 0 && err == nil { // it may have moved to a member that had already responded
		found, missed, err = rd.deleteEverywhere(ctx, key)
	}
	switch {
	case err != nil:
		rd.storeFailed(w, r, err)
	case len(missed) > 0:
		w.Header().Set("Retry-After", "1")
		httpjson.Error(w, http.StatusServiceUnavailable, fmt.Sprintf(
			"the transcript may remain on members that are unavailable or are moving it: %s", strings.Join(missed, ", ")))
	case !found:
		httpjson.Error(w, http.StatusNotFound, noTranscript)
	default:
		rd.Logger.InfoContext(ctx, "transcript deleted", "key", key.String())
		httpjson.Write(w, http.StatusOK, map[string]string{"key": key.String()})
	}
}

// deleteEverywhere asks all members, because any may have a transcript of the session. It returns those that may still have one.
func (rd *Reader) deleteEverywhere(ctx context.Context, key transcript.Key) (found bool, missed []string, err error) {
	if found, err = rd.Delete(ctx, key); err != nil || rd.Peers == nil {
		return found, nil, err
	}
	results, missed := exchange.AskAll(rd.Peers, func(id string) (peerDeletion, error) {
		return exchange.Send(ctx, rd.Peers, id, peerDeletePath, peerDeletion{Key: key})
	})
	for _, result := range results {
		found = found || result.Found
	}
	return found, rd.Peers.TranscriptHolders(missed), nil
}

func (rd *Reader) deleteForPeer(w http.ResponseWriter, r *http.Request) {
	exchange.Serve(w, r, func(request peerDeletion) (peerDeletion, error) {
		found, err := rd.Delete(r.Context(), request.Key)
		return peerDeletion{Found: found}, err
	})
}
