package egress

import (
	"context"
	"errors"
	"net"
	"net/netip"

	"github.com/aquifer-fleet/aquifer/internal/network/fence"
)

// checkFence checks a host:port against a fence, which may be nil, as far as that is possible without a connection.
func checkFence(ctx context.Context, f *fence.Fence, address string, via proxyHop) error {
	if f == nil {
		return nil
	}
	err := f.CheckName(address)
	if err == nil && via.proxy != nil {
		err = f.CheckProxied(ctx, address)
	}
	return asBlocked(address, err)
}

// checkFencedConn checks a new connection to address against the fence of ctx, and closes it after an error. Unlike an earlier DNS
// lookup, the connection's remote address cannot change.
func checkFencedConn(ctx context.Context, address string, c net.Conn) error {
	f := fence.FromContext(ctx)
	if f == nil {
		return nil
	}
	remote, _ := netip.ParseAddrPort(c.RemoteAddr().String()) // an in-memory connection may have no IP address
	ips := []netip.Addr{remote.Addr()}
	if !remote.Addr().IsLoopback() {
		ips = append(ips, embedded(remote.Addr())...)
	}
	for _, ip := range ips {
		if err := f.CheckResolved(ctx, address, ip); err != nil {
			_ = c.Close()
			return asBlocked(address, err)
		}
	}
	return nil
}

func asBlocked(address string, err error) error {
	if fenced, ok := errors.AsType[*fence.Error](err); ok {
		return &BlockedError{Host: address, Why: fenced.Error()}
	}
	return err
}
