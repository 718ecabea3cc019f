package transcripts

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/aquifer-fleet/aquifer/internal/network/httpjson"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/exchange"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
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
	var s selection
	params, err := paramsOf(r, selectorParams...)
	if err == nil {
		s, err = rd.selectionOf(r, params)
	}
	if err != nil {
		rejectRequest(w, err)
		return
	}
	ctx, key := r.Context(), s.key
	found, missed, err := rd.deleteEverywhere(ctx, key, s.scope)
	if !found && len(missed) == 0 && err == nil { // it may have moved to a member that had already responded
		found, missed, err = rd.deleteEverywhere(ctx, key, s.scope)
	}
	switch {
	case err != nil:
		rd.storeFailed(w, r, err)
	case len(missed) > 0:
		w.Header().Set("Retry-After", "1")
		httpjson.Error(w, http.StatusServiceUnavailable, fmt.Sprintf(
			"the transcript may remain on nodes that are unavailable or are moving it: %s", strings.Join(missed, ", ")))
	case !found:
		httpjson.Error(w, http.StatusNotFound, noTranscript)
	default:
		rd.Logger.InfoContext(ctx, "transcript deleted", "key", key.String())
		httpjson.Write(w, http.StatusOK, map[string]string{"key": key.String()})
	}
}

// deleteEverywhere asks all nodes in a scope, because any may have a transcript of the session. It returns those that
// may still have one.
func (rd *Reader) deleteEverywhere(
	ctx context.Context, key transcript.Key, scope fanout.Scope,
) (found bool, missed []string, err error) {
	limited, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if found, err = rd.deleteHere(limited, key); err != nil || scope == fanout.Node {
		return found, nil, err
	}
	missed = rd.membersWithDisks(scope)
	if rd.Peers != nil {
		results, failed := exchange.AskAll(rd.Peers, func(id string) (peerDeletion, error) {
			return exchange.Send(limited, rd.Peers, id, peerDeletePath, peerDeletion{Key: key})
		})
		for _, result := range results {
			found = found || result.Found
		}
		missed = rd.Peers.TranscriptHolders(failed)
	}
	regions, _ := fanout.Ask(ctx, rd.Fleet, fanout.Request[bool]{
		Scope: scope, Timeout: callTimeout, Results: true,
		Region: func(ctx context.Context, name string) (bool, error) { return rd.deleteInRegion(ctx, name, key) },
	})
	return found || slices.Contains(regions.All(), true), append(missed, fanout.Names(regions.Missing)...), nil
}

func (rd *Reader) deleteInRegion(ctx context.Context, region string, key transcript.Key) (found bool, _ error) {
	call := exchange.Call{Method: http.MethodDelete, Path: "/websocket/transcript?key=" + key.String()}
	err := rd.OtherRegions.Do(ctx, region, call, func(resp *http.Response) error {
		if found = resp.StatusCode == http.StatusOK; !found && resp.StatusCode != http.StatusNotFound {
			return fmt.Errorf("it responded with status %d", resp.StatusCode)
		}
		return nil
	})
	return found, err
}

func (rd *Reader) deleteForPeer(w http.ResponseWriter, r *http.Request) {
	exchange.Serve(w, r, func(request peerDeletion) (peerDeletion, error) {
		found, err := rd.deleteHere(r.Context(), request.Key)
		return peerDeletion{Found: found}, err
	})
}
