package redirect

import (
	"context"
	"net"
	"net/http"
	"sync/atomic"
)

// regionTransport sends the requests to other regions. An http.Transport cannot drop one connection without cutting its request, so
// regionTransport starts a new one when a node's name has moved to another address.
type regionTransport struct {
	dial    func(ctx context.Context, network, address string) (net.Conn, error)
	current atomic.Pointer[http.Transport] //nolint:forbidigo // a node passes its guarded dialer as Config.Dial
}

func newRegionTransport(c *Config) *regionTransport {
	t := &regionTransport{dial: c.Dial}
	t.current.Store(t.build())
	return t
}

//nolint:forbidigo // a node passes its guarded dialer as Config.Dial
func (t *regionTransport) build() *http.Transport {
	next := &http.Transport{
		DisableCompression: true, IdleConnTimeout: idleTimeout, MaxIdleConnsPerHost: maxIdleConns, TLSHandshakeTimeout: probeTimeout,
	}
	next.DialContext = func(ctx context.Context, network, address string) (net.Conn, error) {
		ctx, cancel := context.WithTimeout(ctx, connectTimeout)
		defer cancel()
		conn, err := t.dial(ctx, network, address)
		if followed, ok := conn.(interface{ OnRetire(func()) }); ok {
			followed.OnRetire(func() {
				t.current.CompareAndSwap(next, t.build())
				next.CloseIdleConnections() // and the others when their requests end
			})
		}
		return conn, err
	}
	return next
}

// RoundTrip implements http.RoundTripper.
func (t *regionTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	return t.current.Load().RoundTrip(r)
}

func (t *regionTransport) closeIdle() { t.current.Load().CloseIdleConnections() }
