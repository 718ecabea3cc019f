package egress

import (
	"bufio"
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"time"
)

// proxyHop is the way through a proxy. The zero value is a direct connection.
type proxyHop struct {
	proxy *url.URL
	// forward is set if the proxy gets the requests themselves, because proxies rarely allow a tunnel to port 80.
	forward bool
}

// proxyFor returns the way to host, through the proxy of the first scheme that has one.
func (d *dialer) proxyFor(host string, schemes ...string) proxyHop {
	if d.proxy == nil {
		return proxyHop{}
	}
	for _, scheme := range schemes {
		if proxy := d.proxy(&url.URL{Scheme: scheme, Host: host}); proxy != nil {
			return proxyHop{proxy: proxy}
		}
	}
	return proxyHop{}
}

// proxiedLookupTimeout is short, because a network with a proxy may drop the lookups of public names.
const proxiedLookupTimeout = time.Second

// checkProxied checks the addresses of a host to which a proxy will connect, if guard is that of user tokens. It allows a
// name that only the proxy can resolve.
func (d *dialer) checkProxied(ctx context.Context, guard *Guard, host string) error {
	if _, err := netip.ParseAddr(host); err == nil || guard == nil || guard != d.userGuard || d.lookup == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, proxiedLookupTimeout)
	defer cancel()
	addrs, _ := d.lookup(ctx, host)
	for _, addr := range addrs {
		if err := guard.check(host, addr); err != nil {
			return err
		}
	}
	return nil
}

// checkForwarded checks the host of a request that a proxy forwards, because all hosts share the connection to the proxy.
func (d *dialer) checkForwarded(ctx context.Context, u *url.URL) error {
	host, guard, err := d.resolve(ctx, u.Hostname(), port(u))
	if err != nil {
		return err
	}
	return d.checkProxied(ctx, guard, host)
}

// connectProxy connects to address through a proxy. The guard does not check the proxy's address, which the operator has chosen.
func (d *dialer) connectProxy(ctx context.Context, via proxyHop, address string) (net.Conn, error) {
	c, err := d.openNamed(ctx, "tcp", net.JoinHostPort(via.proxy.Hostname(), cmp.Or(via.proxy.Port(), "80")), nil)
	if err != nil {
		return nil, fmt.Errorf("cannot reach the proxy: %w", err)
	}
	if !via.forward {
		err = openTunnel(ctx, c, via.proxy, address)
	}
	return c, err
}

// maxTunnelResponse limits the size of a proxy's response to CONNECT.
const maxTunnelResponse = 64 << 10

// openTunnel asks the proxy behind c for a tunnel to address (RFC 9110, 9.3.6). It closes c if it fails.
func openTunnel(ctx context.Context, c net.Conn, proxy *url.URL, address string) error {
	request := &http.Request{Method: http.MethodConnect, URL: &url.URL{Opaque: address}, Host: address, Header: http.Header{"User-Agent": nil}}
	if proxy.User != nil {
		password, _ := proxy.User.Password()
		request.Header.Set("Proxy-Authorization", "Basic "+base64.StdEncoding.EncodeToString([]byte(proxy.User.Username()+":"+password)))
	}
	stop := context.AfterFunc(ctx, func() { _ = c.Close() })
	err := request.Write(c)
	if err == nil {
		// The client speaks first in a tunnel, so the buffer cannot swallow any of the target's bytes.
		var resp *http.Response
		resp, err = http.ReadResponse(bufio.NewReader(io.LimitReader(c, maxTunnelResponse)), request) //nolint:bodyclose // the body is the tunnel
		if err == nil && resp.StatusCode/100 != 2 {
			err = fmt.Errorf("the proxy responded to CONNECT with status %d", resp.StatusCode)
		}
	}
	if !stop() {
		err = ctx.Err()
	}
	if err == nil {
		return nil
	}
	_ = c.Close()
	if op, ok := errors.AsType[*net.OpError](err); ok {
		err = op.Err // the caller reports it as a failed dial
	}
	return err
}
