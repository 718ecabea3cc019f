package node

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/aquifer-fleet/aquifer/node/adapter"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/internal/httpapi/adapterhost"
	"github.com/aquifer-fleet/aquifer/node/internal/httpapi/auth"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/mux"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/outbound"
)

// addAdapters registers each adapter of Deps.Adapters as a feature.
func (n *Node) addAdapters(p *parts) error {
	if len(n.deps.Adapters) == 0 {
		return nil
	}
	api := adapterhost.Isolate(auth.Grant(n.Handler(), mux.API))
	transport := adapterhost.Outbound{Transport: outbound.Transport{Client: p.egress}, Confine: p.confine}
	p.adapterEnded = make(chan struct{}, len(n.deps.Adapters))
	for _, a := range n.deps.Adapters {
		inProcess, _ := client.New("http://localhost", client.InProcess(api)) // the URL is valid
		routes, err := adapterhost.Attach(a, adapter.Host{
			Client: inProcess, Outbound: transport, CheckCallback: adapterhost.CallbackCheck(n.cfg.jobRules(), p.egress),
			Logger: n.deps.Logger, MaxBodyBytes: n.cfg.MaxBodyBytes, Memory: p.gate, TokenRequired: n.cfg.Auth.enabled(),
		})
		if err != nil {
			return err
		}
		p.register(feature{name: a.Name(), routes: routes, run: func(ctx context.Context) error {
			defer func() { p.adapterEnded <- struct{}{} }()
			if err := a.Run(ctx); err != nil {
				return fmt.Errorf("adapter %s: %w", a.Name(), err)
			}
			return nil
		}})
	}
	return nil
}

// checkProvided returns an error if the settings select an adapter that is not among those provided.
func (c AdaptersConfig) checkProvided(provided []adapter.Adapter) error {
	missing := func(name string) bool {
		return !slices.ContainsFunc(provided, func(a adapter.Adapter) bool { return a.Name() == name })
	}
	switch {
	case c.Name != "http" && missing(c.Name):
		return fmt.Errorf("node: AQUIFER_ADAPTER is %s, but Deps.Adapters has no adapter of that name", c.Name)
	case c.MCPHTTP && missing("mcp-http"):
		return errors.New("node: AQUIFER_MCP_HTTP is true, but Deps.Adapters has no adapter named mcp-http")
	}
	return nil
}

// stdioOnly reports whether the node's only client is on standard input. Such a node opens no API port, because a user may run
// one node for each MCP client.
func (c *Config) stdioOnly() bool {
	return c.Adapters.Name == "mcp-stdio" && !c.Adapters.MCPHTTP && !c.Cluster.Enabled && !c.Regions.enabled() && c.Registry.URL == ""
}
