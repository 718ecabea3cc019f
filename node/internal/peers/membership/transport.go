package membership

import (
	"net/http"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/outbound"
)

// transport returns the transport of all requests to peers.
func (c *Cluster) transport() http.RoundTripper {
	return cluster.Redial(outbound.Transport{Client: c.peers})
}

// WrapTransport wraps the transport of the requests that this node forwards. Call WrapTransport before Run.
func (c *Cluster) WrapTransport(wrap func(http.RoundTripper) http.RoundTripper) {
	c.forwarder.Transport = wrap(c.forwarder.Transport)
}
