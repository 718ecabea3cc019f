package egress

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"net/url"
	"syscall"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/internal/network/dialerr"
)

// Server says how to connect to a server that an operator has configured. No URL can express it, so a client cannot name a socket.
// Requests share connections only if they have the same *Server, and follow no redirect.
type Server struct {
	// Socket, if set, is the path of a Unix socket, which replaces the URL's host. The guard does not apply to it.
	Socket string
	// RootCAs, if set, replaces the root certificates.
	RootCAs *x509.CertPool
	// Name, if set, replaces the URL's host name in the TLS handshake and in the Host header.
	Name string
}

// Host returns the Host header for a URL of the server. It returns "" if s is nil or has no Name.
func (s *Server) Host(u *url.URL) string {
	switch {
	case s == nil || s.Name == "":
		return ""
	case u.Port() == "":
		return s.Name
	}
	return net.JoinHostPort(s.Name, u.Port())
}

// applyTo returns the TLS configuration for the server. s and base may be nil.
func (s *Server) applyTo(base *tls.Config) *tls.Config {
	if s == nil {
		return base
	}
	cfg := tlsConfig(base)
	cfg.ServerName = s.Name
	if s.RootCAs != nil {
		cfg.RootCAs = s.RootCAs
	}
	return cfg
}

// connectSocket connects to a Unix socket. Unlike TCP, that fails at once while the server's backlog is full, so it tries again.
func (d *dialer) connectSocket(ctx context.Context, path string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, d.timeout)
	defer cancel()
	for {
		c, err := d.open(ctx, "unix", path, nil)
		if !errors.Is(err, syscall.EAGAIN) && dialerr.Shortage(err) == nil {
			return c, err
		}
		if !ctxtime.Sleep(ctx, exhaustedPause) {
			return nil, errors.Join(ctx.Err(), err)
		}
	}
}
