package membership

import (
	"context"
	"net"
	"net/http"
	"strings"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/websocket"
)

// SessionOwnerID returns the ID of the member that most likely has a session's transcript, or "" if that is not known.
func (c *Cluster) SessionOwnerID(session string) string {
	home, _ := c.owners.Home(session)
	return home.ID
}

// ToTranscriptHolder is like ToHolder for a request about a transcript. The member with the ID first is tried first.
func (c *Cluster) ToTranscriptHolder(w http.ResponseWriter, r *http.Request, first string) int {
	call := cluster.Call{Header: cluster.Carried(r.Header)}
	return c.forwarder.ToHolder(w, r, call, func(member string) bool { return member == first })
}

// SocketPeer returns the way to bridge a socket to a member, or nil if it has left.
func (c *Cluster) SocketPeer(id string) *websocket.Peer {
	m, ok := c.source.view.Roster().Member(id)
	if !ok {
		return nil
	}
	return &websocket.Peer{Address: strings.TrimSuffix(m.Address, "/"), Sign: func(r *http.Request) { c.forwarder.SignHop(r, m) }}
}

// DialPeer opens a connection to another node.
func (c *Cluster) DialPeer(ctx context.Context, network, address string) (net.Conn, error) {
	return c.peers.Dial(ctx, network, address)
}
