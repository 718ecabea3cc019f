package egress

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"os"
	"time"

	"golang.org/x/net/http2"
)

// errUseHTTP2 means that the host chose HTTP/2, so the request must go through a transport. Nothing has been sent.
var errUseHTTP2 = errors.New("the host uses HTTP/2")

// poolTLSConfig returns the TLS configuration of the connection pool. It offers both protocols, so that the host chooses.
func poolTLSConfig(base *tls.Config) *tls.Config {
	cfg := tlsConfig(base)
	cfg.NextProtos = []string{http2.NextProtoTLS, "http/1.1"}
	return cfg
}

// handshake starts TLS on a new connection to address. It closes the connection if the handshake fails.
func (p *connPool) handshake(ctx context.Context, c *conn, address string) (*tls.Conn, error) {
	cfg := p.tls
	if cfg.ServerName == "" {
		cfg = cfg.Clone()
		cfg.ServerName, _, _ = net.SplitHostPort(address) // the dial has validated the address
	}
	ctx, cancel := context.WithTimeout(ctx, p.dialer.timeout)
	defer cancel()
	secure := tls.Client(c, cfg)
	if err := secure.HandshakeContext(ctx); err != nil {
		_ = c.Close()
		if errors.Is(err, context.DeadlineExceeded) {
			err = &net.OpError{Op: "TLS handshake", Net: "tcp", Addr: c.RemoteAddr(), Err: os.ErrDeadlineExceeded}
		}
		return nil, err
	}
	return secure, nil
}

// markHTTP2 records that a host chose HTTP/2.
func (p *connPool) markHTTP2(to endpoint) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.closed {
		p.hostEntry(to).http2UsedAt = time.Now()
	}
}

// usesHTTP2 reports whether a host has chosen HTTP/2. The pool remembers the choice until the host has had no request for
// idleConnTimeout, which is also when the transport closes the host's connections.
func (p *connPool) usesHTTP2(to endpoint) bool {
	if !to.secure {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	h := p.hosts[to]
	if h == nil || h.http2UsedAt.IsZero() {
		return false
	}
	h.http2UsedAt = time.Now()
	return true
}

// drained reports whether the TLS layer holds neither data nor a close from the peer. The TLS layer reads ahead, so a check of
// the socket cannot find either.
func (pc *persistConn) drained() bool {
	if pc.secure == nil {
		return true
	}
	pc.readsPaused.Store(true)
	defer pc.readsPaused.Store(false)
	n, err := pc.secure.Read(pc.probeBuf[:])
	return n == 0 && errors.Is(err, os.ErrDeadlineExceeded)
}
