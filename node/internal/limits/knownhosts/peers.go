package knownhosts

import (
	"context"
	"net/http"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/transport/exchange"
)

const (
	// Path is the route at which nodes exchange their hosts.
	Path        = "/internal/cluster/known-hosts"
	sendTimeout = 2 * time.Second
)

// message is the request and the response at Path.
type message struct {
	Hosts    days `cbor:"1,keyasint,omitempty"`
	WantsAll bool `cbor:"2,keyasint,omitempty"`
}

// sent is the last exchange with a peer.
type sent struct {
	ever    bool
	version int64
}

// Share gets the hosts of each new peer, and sends it all changes until ctx ends.
func (s *Set) Share(ctx context.Context, peers exchange.Peers) {
	rounds := &exchange.Rounds[sent]{Peers: peers, Enabled: func() bool { return true }}
	rounds.Update = func(ctx context.Context, id string, last *sent) {
		changed, version := s.since(last.version)
		if last.ever && len(changed) == 0 {
			return
		}
		sending, cancel := context.WithTimeout(ctx, sendTimeout)
		defer cancel()
		response, err := exchange.Send(sending, peers, id, Path, message{Hosts: changed, WantsAll: !last.ever})
		if err == nil {
			*last = sent{true, version}
			s.merge(response.Hosts)
		}
	}
	_ = rounds.Run(ctx) // it returns nil
}

// ServeHTTP serves Path.
func (s *Set) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	exchange.Serve(w, r, func(request message) (response message, _ error) {
		if request.WantsAll {
			response.Hosts, _ = s.since(0)
		}
		s.merge(request.Hosts)
		return response, nil
	})
}
