package websocket

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/websocket/internal/bridge"
	"github.com/aquifer-fleet/aquifer/websocket/internal/socket"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
	"github.com/aquifer-fleet/aquifer/websocket/transcript/transcriptmove"
)

const (
	// siteBridgeTimeout is the longest max_wait. The owner's handshake waits in the route's queue, and ends when the client leaves.
	siteBridgeTimeout = time.Hour
	// envelopeOverhead bounds what the owner adds to a backend's message, in bytes. A raw message also grows by up to the factor
	// rawExpansion, when control characters are escaped.
	envelopeOverhead = 4 << 10
	rawExpansion     = 6
)

// route reports whether this node serves a session. If not, it bridges the client to the node that does.
func (s *Server) route(w http.ResponseWriter, r *http.Request, q *request) (local bool, _ *rejection) {
	if q.raw && s.shared.Holds(q.session) {
		return true, nil
	}
	owner, err := s.cfg.Cluster.Owner(r, q.session)
	if errors.Is(err, transcriptmove.ErrAbsent) && q.startsWithoutOwner() {
		return true, nil
	}
	if errors.Is(err, transcriptmove.ErrDead) && q.site != nil && q.site.oneConnection {
		s.shared.Metrics.Gaps.Add(1)
		return false, conflict(replayGap(transcript.Bounds{})) // the node's return could not save the socket
	}
	if err != nil {
		return false, unavailable(err.Error())
	}
	if owner == nil {
		return true, nil
	}
	return false, s.bridgeToOwner(w, r, *q, owner)
}

// startsWithoutOwner reports whether a site's visitor is served although the session's node is absent. A secret ID is new. A name may
// have a history there, which a second transcript would supersede, so its socket is unrecorded.
func (q *request) startsWithoutOwner() bool {
	if q.site == nil || q.resumes() || q.site.named && !q.relay {
		return false
	}
	q.storeUnusable = q.storeUnusable || q.site.named
	return true
}

// bridgeToOwner completes the handshake with the owner first, because a client cannot be rejected after its upgrade.
func (s *Server) bridgeToOwner(w http.ResponseWriter, r *http.Request, q request, peer *Peer) *rejection {
	place, rejected := s.reserve(q, false)
	if rejected != nil {
		return rejected
	}
	owner, resp, err := s.dialPeer(r, q, peer) //nolint:bodyclose // Dial closes it
	if resp != nil && q.site != nil {
		copyCookies(w.Header(), resp.Header)
	}
	if err == nil {
		return s.bridge(w, r, q, owner, place)
	}
	s.release(place)
	if rejected := ownerRejection(resp); rejected != nil {
		return rejected
	}
	if r.Context().Err() == nil { // otherwise the client has left
		s.shared.Warn("websocket session owner unavailable", "address", peer.Address, "error", err)
	}
	return unavailable("the node that holds this session's transcript is unavailable")
}

// bridge upgrades the client and relays it to peer. It takes over peer and place.
func (s *Server) bridge(w http.ResponseWriter, r *http.Request, q request, peer *socket.Conn, place *slot) *rejection {
	client, err := socket.Accept(w, r, q.clientOptions(s.options))
	if err != nil {
		peer.Abort()
		s.release(place)
		return invalid(err)
	}
	s.occupy(place, bridge.Start(client, peer, func() { s.release(place) }))
	return nil
}

// dialPeer repeats a client's handshake at another node.
func (s *Server) dialPeer(r *http.Request, q request, peer *Peer) (*socket.Conn, *http.Response, error) {
	header := forwardedHeader(r.Header)
	timeout := s.cfg.HandshakeTimeout
	if q.upstream.Host != "" { // an inbox may have none
		header.Set(protocol.HeaderUpstreamURL, q.upstream.String())
	}
	dialer := socket.Dialer{Options: s.shared.Dialer.Options, DialContext: s.cfg.Cluster.Dial, Prepare: peer.Sign, Subprotocols: q.subprotocols}
	dialer.Authorities = s.cfg.Authorities
	if q.raw {
		header.Set(protocol.HeaderUpstreamProtocol, protocol.UpstreamRaw)
		dialer.MaxMessageBytes *= rawExpansion
	}
	if q.site != nil {
		header, dialer.MaxMessageBytes, timeout = q.site.PeerHeader(), q.site.MaxMessageBytes*rawExpansion, siteBridgeTimeout
	}
	dialer.MaxMessageBytes += envelopeOverhead
	ctx, cancel := context.WithTimeout(r.Context(), timeout)
	defer cancel()
	return dialer.Dial(ctx, peer.Address+(&url.URL{Path: r.URL.Path, RawQuery: r.URL.RawQuery}).String(), header)
}

// ownerRejection returns the owner's response if it concerns the client, and otherwise nil.
func ownerRejection(resp *http.Response) *rejection {
	if resp == nil {
		return nil
	}
	r := reject(resp.StatusCode, "")
	if json.NewDecoder(resp.Body).Decode(&r.body) != nil {
		return nil
	}
	concerning := []int{http.StatusBadRequest, http.StatusConflict, http.StatusTooManyRequests, http.StatusServiceUnavailable}
	if forClient := r.body.Code != 0; !forClient && !slices.Contains(concerning, resp.StatusCode) {
		return nil
	}
	r.copyHeaders(resp.Header)
	return r
}
