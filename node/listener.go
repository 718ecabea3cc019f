package node

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/url"
	"slices"
	"strconv"

	"github.com/aquifer-fleet/aquifer/cluster/gossip"
	"github.com/aquifer-fleet/aquifer/registry"
)

// listeners holds the node's open ports.
type listeners struct {
	api   net.Listener // nil with Deps.NoListener
	debug net.Listener // nil without AQUIFER_DEBUG_ADDR
	port  string       // the API port to advertise; empty without a registry
}

// listen opens the ports. It runs first because opening the store modifies it, and a node that cannot serve must leave the
// store untouched. A client that connects early waits until the node serves.
func (n *instance) listen(ctx context.Context) (l listeners, err error) {
	if !n.deps.NoListener {
		if err := n.reloads.loadCertificate(); err != nil {
			return l, err
		}
		if l.api, err = n.deps.Listen(ctx, "tcp", n.cfg.Listen); err != nil {
			return l, fmt.Errorf("AQUIFER_LISTEN or PORT is %s: %w", n.cfg.Listen, err)
		}
		l.api = n.secure(n.conns.APIListener(l.api))
	}
	if err := n.checkGossipPort(); err != nil {
		return l, errors.Join(err, l.close())
	}
	if n.cfg.Registry.URL != "" {
		if l.port, err = registry.AdvertisedPort(l.api.Addr()); err != nil {
			return l, errors.Join(err, l.close())
		}
	}
	if n.cfg.DebugAddr == "" {
		return l, nil
	}
	debug, err := n.deps.Listen(ctx, "tcp", n.cfg.DebugAddr)
	if err != nil {
		return l, errors.Join(fmt.Errorf("AQUIFER_DEBUG_ADDR is %s: %w", n.cfg.DebugAddr, err), l.close())
	}
	l.debug = debug
	return l, nil
}

// checkGossipPort fails early if the gossip port is unavailable. The provider opens that port only after the store is open.
func (n *instance) checkGossipPort() error {
	c := n.cfg.Cluster
	if !c.Enabled || c.Provider != providerGossip {
		return nil
	}
	if err := gossip.Try(n.deps.Gossip, c.GossipBind); err != nil {
		return fmt.Errorf("AQUIFER_CLUSTER_GOSSIP_BIND is %s: %w", c.GossipBind, err)
	}
	return nil
}

// close closes the listeners after a failed start. Otherwise the servers close them.
func (l listeners) close() (err error) {
	for _, listener := range []net.Listener{l.api, l.debug} {
		if listener != nil {
			err = errors.Join(err, listener.Close())
		}
	}
	return err
}

// listenForRoute opens a route's port. It has the API's certificate, because its clients send the same tokens.
func (n *instance) listenForRoute(address string) (net.Listener, error) {
	if n.reloads.certificate.Load() == nil { // the node has no API port
		if err := n.reloads.loadCertificate(); err != nil {
			return nil, err
		}
	}
	l, err := n.deps.Listen(context.Background(), "tcp", address)
	if err != nil {
		return nil, err
	}
	return n.secure(n.conns.PortListener(l)), nil
}

// secure returns l with TLS if the node has a certificate.
func (n *instance) secure(l net.Listener) net.Listener {
	if !n.cfg.TLS.enabled() {
		return l
	}
	return tls.NewListener(l, &tls.Config{
		MinVersion: tls.VersionTLS12, NextProtos: []string{"h2", "http/1.1"},
		GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return &n.reloads.certificate.Load().chain, nil },
	})
}

// urlAttrs returns the log attributes with the URL of the console and the base URL of each route, as seen from this machine.
func (n *instance) urlAttrs() []any {
	addr, ok := n.addr.(*net.TCPAddr)
	if !ok {
		return nil
	}
	base := url.URL{Scheme: "http", Host: addr.String()}
	if addr.IP.IsUnspecified() {
		base.Host = "localhost:" + strconv.Itoa(addr.Port)
	}
	if n.cfg.TLS.enabled() {
		base.Scheme = "https"
	}
	attrs := []any{"console", base.String() + "/console/"}
	var routes []string
	for _, name := range slices.Sorted(maps.Keys(n.cfg.Routes)) {
		routes = append(routes, base.String()+"/via/"+name)
	}
	if routes != nil {
		attrs = append(attrs, "routes", routes)
	}
	return attrs
}
