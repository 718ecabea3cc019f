package main

import (
	"context"
	"fmt"

	"github.com/aquifer-fleet/aquifer/node/client"
)

// takeoverCommand moves the jobs of a dead node or region to other nodes.
type takeoverCommand struct {
	Node   nonEmpty `arg:"" optional:"" name:"node" help:"The ID of the dead node, in any region."`
	Region nonEmpty `placeholder:"NAME" help:"Take the jobs of all nodes of this lost region."`
	All    bool     `help:"Also move the jobs for loopback addresses, and out of a lost region those for private ones."`
	JSON   bool     `name:"json" help:"Print the node's response as JSON."`
	nodeFlags
}

func (c *takeoverCommand) Run(p *process, node *client.Client) error {
	if (c.Node == "") == (c.Region == "") {
		return fail(exitUsage, "name either a node or --region")
	}
	t, err := c.takeOver(context.Background(), node)
	switch {
	case err != nil:
		return c.explain(err)
	case c.JSON && c.Region != "":
		err = printJSON(p.stdout, t.Move)
	case c.JSON:
		err = printJSON(p.stdout, t)
	case t.Move != nil:
		_, err = fmt.Fprintf(p.stdout, "%s took over %d jobs of %s\n", printable(t.Move.To), t.Jobs, printable(t.Node))
		if t.Move.Uncopied > 0 {
			fmt.Fprintf(p.stderr, "It also held %s without a copy, which no other node can run.\n", plural(t.Move.Uncopied, "job"))
		}
	default:
		_, err = fmt.Fprintf(p.stdout, "took over %d jobs of %s\n", t.Jobs, printable(t.Node))
	}
	if err == nil && t.Move != nil && !t.Move.Done {
		return notAllMoved(*t.Move)
	}
	return err
}

func (c *takeoverCommand) takeOver(ctx context.Context, node *client.Client) (client.Takeover, error) {
	switch {
	case c.Region != "":
		move, err := node.TakeOverRegion(ctx, string(c.Region), c.All)
		return client.Takeover{Node: move.Region, Jobs: move.Jobs, Move: &move}, err
	case c.All:
		return node.TakeOverAll(ctx, string(c.Node))
	}
	return node.TakeOver(ctx, string(c.Node))
}

func (*takeoverCommand) examples() string {
	return `Examples:
  aquifer cluster takeover node-b
  aquifer cluster takeover --region ams

The other nodes take over a dead node's jobs after AQUIFER_TAKEOVER_SECONDS, unless it may only be
cut off. This command does it now. Send it to any running node. It fails if the named node still
renews its lease. The exit code is 4 if that node has no copies or replication is off.

The jobs of a lost region move to the region of the node that gets the command. The exit code is 1
if some of them cannot move.

Try next: aquifer status
`
}
