package membership

import (
	"crypto/sha256"
	"io"
	"net/http"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/internal/network/bundle"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/outbound"
)

// transport returns the transport of all requests to peers.
func (c *Cluster) transport() http.RoundTripper {
	return cluster.Redial(outbound.Transport{Client: c.peers})
}

// bundlingTransport returns the Forwarder's transport, which bundles and signs its requests.
func (c *Cluster) bundlingTransport() http.RoundTripper {
	return &bundle.Transport{
		Next: signingTransport{c.signer, c.transport()}, ReceiverHeader: receiverHeader, Timeout: responseTimeout(c.cfg.DirectTimeout),
	}
}

// receiverHeader has the ID of the member to which the Forwarder addresses a request.
const receiverHeader = "X-Aquifer-Peer-To"

// signingTransport signs each request that names its receiver.
type signingTransport struct {
	seal cluster.Seal
	next http.RoundTripper
}

func (t signingTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.Header[receiverHeader] == nil { // the Forwarder asks a member that rejects its signature whether it is ready
		return t.next.RoundTrip(r)
	}
	hash := sha256.New()
	if r.GetBody != nil && t.seal.Enforced() {
		body, _ := r.GetBody() // it is in memory
		_, _ = io.Copy(hash, body)
	}
	t.seal.SignHash(r, r.Header.Get(receiverHeader), [sha256.Size]byte(hash.Sum(nil)))
	return t.next.RoundTrip(r)
}

// WrapTransport wraps the transport of the requests that this node forwards. Call WrapTransport before Run.
func (c *Cluster) WrapTransport(wrap func(http.RoundTripper) http.RoundTripper) {
	c.forwarder.Transport = wrap(c.forwarder.Transport)
}
