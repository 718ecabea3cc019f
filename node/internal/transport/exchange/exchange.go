// Package exchange carries the messages with which the members of a cluster keep copies of some state: usage, the owners of objects
// and paused backends. Each of those decides what a message holds and how it is merged. Regions carries the same messages
// between the regions of a fleet.
package exchange

import (
	"context"
	"errors"
	"io"
	"net/http"
	"slices"
	"sync"

	"github.com/fxamacker/cbor/v2"

	"github.com/aquifer-fleet/aquifer/internal/network/httpjson"
)

const maxRequestBytes = 16 << 20

// Peers reaches the other members of the cluster.
type Peers interface {
	// PeerIDs returns the IDs of the other members.
	PeerIDs() []string
	// Post sends a signed request to a member and returns the body of its 200 response, up to 1 MiB.
	Post(ctx context.Context, id, path string, body []byte) ([]byte, error)
}

// None is the Peers of a node that has no cluster, or no other regions.
type None struct{}

// PeerIDs implements Peers.
func (None) PeerIDs() []string { return nil }

// Post implements Peers.
func (None) Post(context.Context, string, string, []byte) ([]byte, error) {
	return nil, errors.ErrUnsupported
}

// List is a fixed list of peers for AskAll. It cannot post.
type List struct {
	None
	IDs []string
}

// PeerIDs implements Peers.
func (l List) PeerIDs() []string { return l.IDs }

// Send sends a message to a member as CBOR, and returns its response.
func Send[M any](ctx context.Context, peers Peers, id, path string, request M) (response M, _ error) {
	body, err := cbor.Marshal(request)
	if err == nil {
		body, err = peers.Post(ctx, id, path, body)
	}
	if err == nil {
		err = cbor.Unmarshal(body, &response)
	}
	return response, err
}

// Serve responds to a peer's Send.
func Serve[M any](w http.ResponseWriter, r *http.Request, respond func(request M) (M, error)) {
	var request M
	if err := cbor.NewDecoder(io.LimitReader(r.Body, maxRequestBytes)).Decode(&request); err != nil {
		httpjson.Error(w, http.StatusBadRequest, "the body must be a message in CBOR: "+err.Error())
		return
	}
	response, err := respond(request)
	if err != nil {
		httpjson.Error(w, http.StatusServiceUnavailable, err.Error())
		return
	}
	w.Header().Set("Content-Type", "application/cbor")
	_ = cbor.NewEncoder(w).Encode(response) // the peer repeats a failed exchange
}

// AskAll calls ask for all other members in parallel. It returns the results by member, and the sorted members that have failed.
func AskAll[R any](peers Peers, ask func(id string) (R, error)) (results map[string]R, failed []string) {
	results = make(map[string]R)
	var asking sync.WaitGroup
	var mu sync.Mutex // guards results and failed
	for _, id := range peers.PeerIDs() {
		asking.Go(func() {
			result, err := ask(id)
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				failed = append(failed, id)
				return
			}
			results[id] = result
		})
	}
	asking.Wait()
	slices.Sort(failed)
	return results, failed
}
