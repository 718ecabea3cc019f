package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"

	"github.com/aquifer-fleet/aquifer/internal/testkit/harness"
	"github.com/aquifer-fleet/aquifer/internal/testkit/port"
)

const haproxy = "haproxy"

// haproxyConfig takes the connection limit, the listen address and the servers. Without maxconn, HAProxy would size its tables by the
// limit on open files. The ratios keep that small maxconn from closing idle connections to the target. Without http-no-delay, the
// kernel would hold a stream's events back for up to 200 ms.
const haproxyConfig = `global
	maxconn %d
	tune.pool-low-fd-ratio 100
	tune.pool-high-fd-ratio 100
defaults
	mode http
	option http-no-delay
	timeout connect 1m
	timeout client 10m
	timeout server 10m
listen bench
	bind %s
	monitor-uri /ready
	http-reuse always
%s`

// startHAProxy starts HAProxy in front of targets, and waits until it is ready. With a certificate, it uses TLS and HTTP/2.
func (r rig) startHAProxy(ctx context.Context, targets []string, certificate string, clients int) (*dispatcher, error) {
	var servers, tls string
	if certificate != "" {
		tls = fmt.Sprintf(" ssl alpn h2 ca-file %q", certificate)
	}
	if len(targets) > 1 {
		servers = "\tbalance leastconn\n"
	}
	for i, target := range targets {
		servers += fmt.Sprintf("\tserver target%d %s%s\n", i, target, tls)
	}
	return r.startHAProxyWith(ctx, servers, clients)
}

// startHAProxyWith starts HAProxy with the given last lines of its listen section, and waits until it is ready.
func (r rig) startHAProxyWith(ctx context.Context, servers string, clients int) (*dispatcher, error) {
	addr, err := port.Take()
	if err != nil {
		return nil, err
	}
	config := filepath.Join(r.Dir, "haproxy.cfg")
	if err := os.WriteFile(config, fmt.Appendf(nil, haproxyConfig, clients+100, addr, servers), 0o600); err != nil {
		return nil, fmt.Errorf("configuration of HAProxy: %w", err)
	}
	s := &harness.Supervisor{Name: haproxy, Path: haproxy, Args: []string{"-db", "-f", config}, Dir: r.Dir, Addr: addr}
	return &dispatcher{Supervisor: s}, r.Start(ctx, s)
}
