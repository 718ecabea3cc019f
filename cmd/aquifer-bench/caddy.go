package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"

	"github.com/aquifer-fleet/aquifer/internal/testkit/harness"
	"github.com/aquifer-fleet/aquifer/internal/testkit/port"
)

const caddy = "caddy"

// caddyConfig takes the listen address and the target. By default Caddy keeps only 32 idle connections, and would pay for new ones.
const caddyConfig = `{"admin": {"disabled": true, "config": {"persist": false}}, "apps": {"http": {"servers": {"bench": {
	"listen": [%q], "automatic_https": {"disable": true},
	"routes": [{"handle": [{"handler": "reverse_proxy", "upstreams": [{"dial": %q}],
		"transport": {"protocol": "http", "keep_alive": {"max_idle_conns_per_host": 1024}}}]}]}}}}}`

// startCaddy starts Caddy in front of a target, and waits until it is ready.
func (r rig) startCaddy(ctx context.Context, target string) (*dispatcher, error) {
	addr, err := port.Take()
	if err != nil {
		return nil, err
	}
	config := filepath.Join(r.Dir, "caddy.json")
	if err := os.WriteFile(config, fmt.Appendf(nil, caddyConfig, addr, target), 0o600); err != nil {
		return nil, fmt.Errorf("configuration of Caddy: %w", err)
	}
	s := &harness.Supervisor{
		Name: caddy, Path: caddy, Args: []string{"run", "--config", config}, Env: map[string]string{"HOME": r.Dir}, Dir: r.Dir, Addr: addr,
	}
	return &dispatcher{Supervisor: s}, r.Start(ctx, s)
}
