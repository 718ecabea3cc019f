package link

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/network/cafile"
)

// tlsDialer opens the TLS connections of a Link.
type tlsDialer struct {
	// addresses are those of the URL.
	addresses   []string
	authorities *cafile.File
	// failure is the last failed dial, or nil. The client retries a failed dial until its caller times out.
	failure atomic.Pointer[dialFailure]
}

type dialFailure struct {
	err error
	at  time.Time
}

// dial connects to a server whose certificate is valid for address or for a host in the URL. Valkey Cluster and Sentinel announce
// their servers by IP address, which a certificate seldom lists.
func (d *tlsDialer) dial(ctx context.Context, address string, dialer *net.Dialer, config *tls.Config) (net.Conn, error) {
	config = config.Clone()
	config.RootCAs = cmp.Or(d.authorities.Pool(), config.RootCAs)
	conn, err := (&tls.Dialer{NetDialer: dialer, Config: config}).DialContext(ctx, "tcp", address)
	if wrong, ok := errors.AsType[x509.HostnameError](err); ok {
		if i := slices.IndexFunc(d.addresses, func(a string) bool { return wrong.Certificate.VerifyHostname(hostOf(a)) == nil }); i >= 0 {
			config.ServerName = hostOf(d.addresses[i])
			conn, err = (&tls.Dialer{NetDialer: dialer, Config: config}).DialContext(ctx, "tcp", address)
		}
	}
	if err != nil {
		d.failure.Store(&dialFailure{fmt.Errorf("connect to valkey at %s: %w", address, err), time.Now()})
	}
	return conn, err
}

func hostOf(address string) string {
	host, _, _ := net.SplitHostPort(address) // parse has validated the address
	return host
}

// explain prefixes the error of a timeout with the last dial error, if that is recent enough to be the cause.
func (d *tlsDialer) explain(err error) error {
	if f := d.failure.Load(); f != nil && errors.Is(err, context.DeadlineExceeded) && time.Since(f.at) < ioTimeout {
		return fmt.Errorf("%w (%w)", f.err, err)
	}
	return err
}
