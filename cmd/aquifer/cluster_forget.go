package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/fault"
)

// forgetCommand gives up what an absent node holds, or what a node has lost with its disk.
type forgetCommand struct {
	Node nonEmpty `arg:"" name:"node" help:"The ID of the node, in any region."`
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
	if f.Returned {
		if f.Transcripts > 0 {
			jobs = plural(f.Transcripts, "transcript") + " and " + jobs
		}
		_, err = fmt.Fprintf(p.stdout, "accepted the loss of the former disk of %s: %s\n", printable(f.Node), jobs)
		return err
	}
	_, err = fmt.Fprintf(p.stdout, "forgot %s, and gave up what only its disk has: %s, and any results, batches and transcripts\n", printable(f.Node), jobs)
	fmt.Fprintln(p.stderr, "Its jobs still run if a node starts with that disk.")
	return err
}

func (*forgetCommand) examples() string {
	return `Examples:
  aquifer cluster forget node-b

Use it for a node whose disk is gone for good. Lookups, filters and drains stop waiting for the node,
and the others take its share of the limits. If the node has returned with another disk, the command
accepts the loss, which ends the fault in aquifer fleet. Otherwise the exit code is 1 if the node is
running or its jobs have copies, and 4 if it is unknown.

Try next: aquifer fleet
`
}
