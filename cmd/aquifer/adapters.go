package main

import (
	"net/http"

	"github.com/aquifer-fleet/aquifer/internal/display"
	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/a2a"
	"github.com/aquifer-fleet/aquifer/node/adapter"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/mcp"
)

// adapters returns the adapters that the settings select.
func (p *process) adapters(c node.AdaptersConfig) (list []adapter.Adapter) {
	switch c.Name {
	case "mcp-stdio":
		list = append(list, mcp.Stdio(p.stdin, p.stdout))
	case "a2a":
		list = append(list, a2a.New(a2a.Config{PublicURL: c.A2APublicURL}))
	}
	if c.MCPHTTP {
		list = append(list, mcp.HTTP())
	}
	return list
}

// mcpCommand serves an MCP client on standard input and output with the queue of a running node.
type mcpCommand struct {
	Server string `aliases:"url" env:"AQUIFER_SERVER" default:"http://localhost:8080" placeholder:"URL" help:"Address of the node (default: ${default})."`
}

// Run does not check that the node is up. An MCP client starts the command only once, and the node may start later.
func (c mcpCommand) Run(p *process) error {
	flags := nodeFlags(c)
	base, _ := http.DefaultTransport.(*http.Transport)
	remote, err := client.New(flags.url(), awaitedTransport{flags.transport(p, base)})
	if err != nil {
		return fail(exitUsage, "--server or %s must be the http or https address of a node, got %q", serverVar, display.URL(c.Server))
	}
	bridge := mcp.Stdio(p.stdin, p.stdout)
	if _, err := bridge.Attach(adapter.Host{Client: remote}); err != nil {
		return err
	}
	ctx, stop := p.signalContext()
	defer stop()
	return bridge.Run(ctx)
}

// awaitedTransport marks requests as those of an agent that waits, so that their jobs get few retries. The node does the
// same for its own adapters.
type awaitedTransport struct{ next http.RoundTripper }

func (t awaitedTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Header.Set("X-Aqueduct-Awaited", "true")
	return t.next.RoundTrip(r)
}

func (*mcpCommand) examples() string {
	return `Examples:
  aquifer mcp                               use the node at localhost:8080
  aquifer mcp --server https://queue.example.com

An MCP client starts this command and talks to it on standard input and output. All clients that use
the same node share that node's queue and rate limits. The command sends AQUIFER_TOKEN, if set, to the
node, and exits when its input ends. See docs/guides/agents.md for a client's configuration.
`
}
