package egress

import (
	"bufio"
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"slices"
)

const (
	alpnHTTP1 = "http/1.1"
	alpnHTTP2 = "h2"
)

func tlsConfig(base *tls.Config) *tls.Config {
	if base == nil {
		base = &tls.Config{MinVersion: tls.VersionTLS12}
	}
	cfg := base.Clone()
	cfg.Renegotiation = tls.RenegotiateFreelyAsClient // IIS asks for an optional certificate after it has read the path
	return cfg
}

// poolTLSConfig returns the TLS configuration of the connection pool. It offers both protocols, so that the host chooses.
func poolTLSConfig(base *tls.Config) *tls.Config {
	cfg := tlsConfig(base)
	if !slices.Contains(cfg.NextProtos, alpnHTTP2) {
		cfg.NextProtos = slices.Concat([]string{alpnHTTP2}, cfg.NextProtos)
	}
	if !slices.Contains(cfg.NextProtos, alpnHTTP1) {
		cfg.NextProtos = slices.Concat(cfg.NextProtos, []string{alpnHTTP1})
	}
	return cfg
}

// dialTLS connects to an endpoint and completes the TLS handshake. The error is errUseHTTP2 if the host refuses onlyHTTP1.
func (p *connPool) dialTLS(ctx context.Context, to endpoint) (*conn, *tls.Conn, error) {
	c, err := p.dialer.dial(ctx, "tcp", to.address, p.dialer.proxyFor(to.address, "https"))
	if err != nil {
		return nil, nil, err
	}
	if !to.onlyHTTP1 {
		secure, err := p.handshake(ctx, c, to.address, p.tls.NextProtos)
		return c, secure, err
	}
	ctx, cancel := context.WithTimeout(ctx, p.dialer.timeout) // for the handshake and servesHTTP1 together
	defer cancel()
	secure, err := p.handshake(ctx, c, to.address, []string{alpnHTTP1})
	switch {
	case errors.Is(err, os.ErrDeadlineExceeded):
		return nil, nil, err
	case err != nil:
		return nil, nil, errUseHTTP2
	case secure.ConnectionState().NegotiatedProtocol == "" && !servesHTTP1(ctx, secure, to.address):
		_ = c.Close()
		return nil, nil, errUseHTTP2
	}
	return c, secure, nil
}

// handshake starts TLS on a connection to address, with the current authorities. After a failure it closes the connection.
func (p *connPool) handshake(ctx context.Context, c net.Conn, address string, protocols []string) (*tls.Conn, error) {
	cfg := p.tls.Clone()
	cfg.NextProtos = protocols
	cfg.RootCAs = cmp.Or(cfg.RootCAs, p.authorities.Pool())
	if cfg.ServerName == "" {
		cfg.ServerName, _, _ = net.SplitHostPort(address) // the dial has validated the address
	}
	ctx, cancel := context.WithTimeout(ctx, p.dialer.timeout)
	defer cancel()
	secure := tls.Client(c, cfg)
	err := secure.HandshakeContext(ctx)
	if err == nil {
		return secure, nil
	}
	_ = c.Close()
	if errors.Is(err, context.DeadlineExceeded) {
		err = &net.OpError{Op: "TLS handshake", Net: "tcp", Addr: c.RemoteAddr(), Err: os.ErrDeadlineExceeded}
	}
	return nil, err
}

// servesHTTP1 reports whether a server that has selected no protocol responds to OPTIONS * and keeps the connection. Tomcat does so,
// without calling its application. nghttpd completes the same handshake, and then closes the connection.
func servesHTTP1(ctx context.Context, c *tls.Conn, host string) bool {
	stop := context.AfterFunc(ctx, func() { _ = c.NetConn().Close() })
	_, _ = io.WriteString(c, "OPTIONS * HTTP/1.1\r\nHost: "+host+"\r\n\r\n") // after a failure, the read fails too
	resp, err := http.ReadResponse(bufio.NewReader(io.LimitReader(c, readBufferBytes)), nil)
	served := err == nil && !resp.Close && resp.Body.Close() == nil // Close reads the rest
	return stop() && served
}

// healthyTLS reports whether an idle TLS connection with a socket is open and has no complete record of data to read. It reads
// through the TLS layer, because that layer may have read ahead, and because a session ticket on the socket is harmless.
func (pc *persistConn) healthyTLS() bool {
	pc.nonBlocking = pc.socket
	n, err := pc.secure.Read(pc.probeBuf[:])
	pc.nonBlocking = nil
	return n == 0 && errors.Is(err, os.ErrDeadlineExceeded)
}

// shutdown closes a connection that has nothing left to write. With TLS, it first sends close_notify (RFC 8446, 6.1). A connection
// without a socket has no buffer for that alert, so sending it could block.
func (pc *persistConn) shutdown() {
	if pc.secure != nil && pc.socket != nil {
		_ = pc.secure.Close()
		return
	}
	_ = pc.Close()
}
