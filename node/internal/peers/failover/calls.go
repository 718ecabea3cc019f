package failover

import (
	"context"
	"encoding/json"
	"net/http"

	"github.com/aquifer-fleet/aquifer/internal/network/httpjson"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/membership"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/exchange"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/mux"
)

// ask sends a JSON request to a member or a region, which has askTimeout to respond.
func ask[Response any](ctx context.Context, peers exchange.Peers, id, path string, request any) (Response, error) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	return call[Response](ctx, peers, id, path, request)
}

// call is ask without the timeout.
func call[Response any](ctx context.Context, peers exchange.Peers, id, path string, request any) (response Response, _ error) {
	body, err := json.Marshal(request)
	if err == nil {
		body, err = peers.Post(ctx, id, path, body)
	}
	if err == nil {
		err = json.Unmarshal(body, &response)
	}
	return response, err
}

// peerRoute returns the route that serves ask and call.
func peerRoute[Request, Response any](path string, serve func(context.Context, Request) (Response, error)) mux.Route {
	return mux.Route{Pattern: "POST " + path, Access: mux.Peer, Handler: OnlyPeers(func(w http.ResponseWriter, r *http.Request) {
		var request Request
		if err := json.NewDecoder(r.Body).Decode(&request); err != nil {
			httpjson.Error(w, http.StatusBadRequest, "the request cannot be read: "+err.Error())
			return
		}
		response, err := serve(r.Context(), request)
		if err != nil {
			httpjson.Error(w, http.StatusServiceUnavailable, err.Error())
			return
		}
		httpjson.Write(w, http.StatusOK, response)
	})}
}

// OnlyPeers demands a signature, which mux.Peer does only on a node with tokens.
func OnlyPeers(next http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if !membership.FromPeer(r) {
			httpjson.Error(w, http.StatusForbidden, "only other nodes may use this route")
			return
		}
		next(w, r)
	}
}
