package redirect

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"sync/atomic"

	"github.com/aquifer-fleet/aquifer/internal/network/cafile"
	"github.com/aquifer-fleet/aquifer/internal/network/egress"
)

// regionTransport sends the requests to other regions. An http.Transport cannot drop one connection without cutting its request, so
// regionTransport starts a new one when a node's name has moved to another address. It also does so when the authorities
// have changed.
type regionTransport struct {
	dial        func(ctx context.Context, network, address string) (net.Conn, error)
	authorities *cafile.File
	current     atomic.Pointer[http.Transport] //nolint:forbidigo // a node passes its guarded dialer as Config.Dial
}

func newRegionTransport(c *Config) *regionTransport {
	t := &regionTransport{dial: c.Dial, authorities: c.Authorities}
	t.current.Store(t.build())
	return t
}

//nolint:forbidigo // a node passes its guarded dialer as Config.Dial
func (t *regionTransport) build() *http.Transport {
	next := &http.Transport{
		DisableCompression: true, IdleConnTimeout: idleTimeout, MaxIdleConnsPerHost: maxIdleConns, TLSHandshakeTimeout: probeTimeout,
		TLSClientConfig: &tls.Config{MinVersion: tls.VersionTLS12, RootCAs: t.authorities.Pool()},
	}
	next.DialContext = func(ctx context.Context, network, address string) (net.Conn, error) {
		ctx, cancel := context.WithTimeout(ctx, connectTimeout)
		defer cancel()
		conn, err := t.dial(ctx, network, address)
		egress.OnRetire(conn, func() { t.retire(next) })
		return conn, err
	}
	return next
}

//nolint:forbidigo // see build
func (t *regionTransport) retire(old *http.Transport) {
	t.current.CompareAndSwap(old, t.build())
	old.CloseIdleConnections() // and the others when their requests end
}

// RoundTrip implements http.RoundTripper.
func (t *regionTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	if current := t.current.Load(); current.TLSClientConfig.RootCAs != t.authorities.Pool() {
		t.retire(current)
	}
	return t.current.Load().RoundTrip(r)
}

func (t *regionTransport) closeIdle() { t.current.Load().CloseIdleConnections() }
