package main

import (
	"context"
	"fmt"

	"github.com/aquifer-fleet/aquifer/node/client"
)

// takeoverCommand moves the jobs of a dead node to the other nodes.
type takeoverCommand struct {
	Node nonEmpty `arg:"" name:"node" help:"The ID of the dead node."`
	JSON bool     `name:"json" help:"Print the node's response as JSON."`
	nodeFlags
}

func (c *takeoverCommand) Run(p *process, node *client.Client) error {
	t, err := node.TakeOver(context.Background(), string(c.Node))
	switch {
	case err != nil:
		return c.explain(err)
	case c.JSON:
		return printJSON(p.stdout, t)
	}
	_, err = fmt.Fprintf(p.stdout, "took over %d jobs of %s\n", t.Jobs, printable(t.Node))
	return err
}

func (*takeoverCommand) examples() string {
	return `Examples:
  aquifer cluster takeover node-b

With AQUIFER_REPLICATION, the other nodes take over a dead node's jobs after AQUIFER_TAKEOVER_SECONDS.
This command does it now. Send it to any running node. It fails if the named node still renews its
lease. The exit code is 4 if Valkey has no copies of that node or replication is off.

Try next: aquifer status
`
}
