package gossip

import (
	"context"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
)

// awaitAdvertised resolves this node's advertised address, and retries until it succeeds or ctx is canceled.
func (v *View) awaitAdvertised(ctx context.Context, known map[netip.AddrPort]time.Time) (netip.AddrPort, error) {
	for {
		at, err := v.advertised(ctx, known)
		if err == nil {
			return at, nil
		}
		v.Edit(func(r *cluster.Roster) { r.Unsettled = err })
		if !ctxtime.Sleep(ctx, lookupRetryDelay) {
			return netip.AddrPort{}, ctx.Err()
		}
	}
}

// advertised returns the node's gossip address. That is a loopback address only while all seeds and known members
// are on this machine. Debian's /etc/hosts gives a machine's own name the address 127.0.1.1, at which a peer reaches
// only itself.
func (v *View) advertised(ctx context.Context, known map[netip.AddrPort]time.Time) (netip.AddrPort, error) {
	found, err := v.lookUp(ctx, v.ownEndpoint())
	if err != nil {
		return netip.AddrPort{}, fmt.Errorf("cannot resolve the advertised gossip address: %w", err)
	}
	if !found[0].Addr().IsLoopback() && !isLoopback(v.selfHost()) {
		return found[0], nil
	}
	seeds, _ := v.lookUpAll(ctx) // the join attempts report the error
	for _, other := range slices.AppendSeq(seeds, maps.Keys(known)) {
		source, remote := v.deps.Source(other.Addr())
		switch {
		case !remote:
		case v.mayReplaceLoopback():
			return netip.AddrPortFrom(source, found[0].Port()), nil
		default:
			return netip.AddrPort{}, fmt.Errorf("AQUIFER_CLUSTER_SELF_ADDR and the gossip address must not be on "+
				"loopback, because %s is on another machine, got %s and %s", other, v.cfg.Self.Address, found[0])
		}
	}
	return found[0], nil
}

// ownEndpoint returns the configured gossip address.
func (v *View) ownEndpoint() endpoint {
	var p endpoint
	switch {
	case v.cfg.Advertise != "":
		p, _ = parseEndpoint(v.cfg.Advertise) // New has checked it
	case v.bind.Addr().IsValid():
		p.host = v.bind.Addr().String()
	default:
		p.host = v.selfHost()
	}
	if p.port == 0 {
		p.port = v.bind.Port()
	}
	return p
}

// mayReplaceLoopback reports whether a loopback address can only come from the resolver, and not from the settings.
func (v *View) mayReplaceLoopback() bool {
	return !isLoopback(v.selfHost()) && !isLoopback(v.ownEndpoint().host) && !v.bind.Addr().IsLoopback()
}

func (v *View) selfHost() string {
	u, _ := url.Parse(v.cfg.Self.Address) // New has checked it
	return u.Hostname()
}

func isLoopback(host string) bool { return host == "localhost" || net.ParseIP(host).IsLoopback() }

// needsAnotherAddress reports whether a member on another machine has joined a node with a provisional address.
func (s *session) needsAnotherAddress() bool {
	if !s.provisional {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for id, p := range s.seen {
		if _, remote := s.v.deps.Source(p.addr.Addr()); remote {
			s.v.deps.Logger.Info("rejoining at an address that another machine can reach", "member", id)
			return true
		}
	}
	return false
}

// sourceAddress is the real Deps.Source.
func sourceAddress(to netip.Addr) (netip.Addr, bool) {
	if to.IsLoopback() {
		return netip.Addr{}, false
	}
	probe, err := net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(netip.AddrPortFrom(to, DefaultPort))) // sends nothing
	if err != nil {
		return netip.Addr{}, false
	}
	defer probe.Close()
	source, err := netip.ParseAddrPort(probe.LocalAddr().String())
	return source.Addr(), err == nil && source.Addr() != to && !source.Addr().IsLoopback()
}
