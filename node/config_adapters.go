package node

import (
	"errors"
	"fmt"
	"slices"

	"github.com/aquifer-fleet/aquifer/node/adapter"
)

// AdaptersConfig selects the built-in adapters. Package node does not link the adapters, so the program that creates the node
// must pass each selected adapter in Deps.Adapters.
type AdaptersConfig struct {
	Name         string `section:"MCP and A2A" env:"AQUIFER_ADAPTER" envDefault:"http" oneof:"http,mcp-stdio,a2a" doc:"mcp-stdio serves one MCP client on standard input and output, and opens the API port only for AQUIFER_MCP_HTTP, a cluster, regions or a registry. a2a adds the A2A endpoint to the API port. See docs/guides/agents.md and docs/guides/agents.md."`
	MCPHTTP      bool   `env:"AQUIFER_MCP_HTTP" envDefault:"false" doc:"Serves MCP over streamable HTTP at /mcp on the API port."`
	A2APublicURL string `env:"AQUIFER_A2A_PUBLIC_URL" unit:"URL" secret:"url" doc:"URL of the A2A endpoint in the agent card. When empty, the card names the host from which the client has fetched the card."`
}

func (c AdaptersConfig) problems() []Problem {
	if c.A2APublicURL != "" && !validURL(c.A2APublicURL) {
		return []Problem{{Name: "AQUIFER_A2A_PUBLIC_URL", Rule: urlRule, Value: shownURL(c.A2APublicURL)}}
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
