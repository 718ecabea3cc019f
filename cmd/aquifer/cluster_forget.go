package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/fault"
)

// forgetCommand gives up what an absent node holds.
type forgetCommand struct {
	Node nonEmpty `arg:"" name:"node" help:"The ID of the absent node, in any region."`
	JSON bool     `name:"json" help:"Print the node's response as JSON."`
	nodeFlags
}

func (c *forgetCommand) Run(p *process, node *client.Client) error {
	f, err := node.ForgetNode(context.Background(), string(c.Node))
	switch rejection, _ := errors.AsType[*fault.Error](err); {
	case fault.Is(err, fault.Conflict):
		return fail(exitFailed, "%s", rejection.Detail)
	case err != nil:
		return c.explain(err)
	case c.JSON:
		return printJSON(p.stdout, f)
	}
	jobs := "an unknown number of unfinished jobs"
	if f.ReportedAt != 0 {
		jobs = plural(f.Jobs, "unfinished job") + " as of " + formatDate(f.ReportedAt)
	}
	_, err = fmt.Fprintf(p.stdout, "forgot %s, and gave up what only its disk has: %s, and any results, batches and transcripts\n", printable(f.Node), jobs)
	fmt.Fprintln(p.stderr, "Its jobs still run if a node starts with that disk.")
	return err
}

func (*forgetCommand) examples() string {
	return `Examples:
  aquifer cluster forget node-b

Use it for a node whose disk is gone for good. Lookups, filters and drains stop waiting for the node,
and the others take its share of the limits. The exit code is 1 if the node is running or has jobs in
Valkey, and 4 if it is unknown.

Try next: aquifer fleet
`
}
