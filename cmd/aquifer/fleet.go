package main

import (
	"cmp"
	"context"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"text/tabwriter"

	"github.com/aquifer-fleet/aquifer/node/client"
)

// fleetCommand shows what is wrong in a fleet, and all its nodes.
type fleetCommand struct {
	JSON bool `name:"json" help:"Print the node's response as JSON."`
	nodeFlags
}

func (c *fleetCommand) Run(p *process, node *client.Client) error {
	health, err := node.FleetHealth(context.Background())
	switch {
	case err != nil:
		return c.explain(err)
	case c.JSON:
		err = printJSON(p.stdout, health, jsontext.Multiline(true))
	default:
		_, err = io.WriteString(p.stdout, formatFleet(health))
	}
	if err == nil && len(health.Faults) > 0 {
		return &exitError{code: exitFailed}
	}
	return err
}

func formatFleet(health client.FleetHealth) string {
	var b strings.Builder
	headline := plural(len(health.Faults), "fault")
	if len(health.DownHosts) > 0 {
		headline += " and " + plural(len(health.DownHosts), "host") + " down"
	}
	overloads := health.Overloads()
	if len(overloads) > 0 {
		headline += " and " + plural(len(overloads), "overload")
	}
	fmt.Fprintf(&b, "%s, as seen from %s\n\n", headline, printable(health.SeenFrom))
	printFindings(&b, "FAULT", health.Faults)
	printFindings(&b, "DOWN", health.Outages)
	printFindings(&b, "OVERLOAD", overloads)
	printFindings(&b, "notice", health.Notices)
	w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "REGION\tNODE\tSTATE\tJOBS\tVERSION")
	for _, r := range health.Regions {
		region := cmp.Or(printable(r.Name), "-")
		if r.State != "live" {
			region += " (" + printable(r.State) + ")"
		}
		if len(r.Nodes) == 0 {
			fmt.Fprintf(w, "%s\t-\t-\t-\t-\n", region)
		}
		for _, n := range r.Nodes {
			jobs := "-"
			if n.Jobs != nil {
				jobs = strconv.Itoa(*n.Jobs)
			}
			fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\n", region, printable(n.ID), printable(n.State), jobs, cmp.Or(printable(n.Version), "-"))
		}
	}
	_ = w.Flush() // a Builder never fails
	return b.String()
}

// printFindings prints each finding as a paragraph, with one sentence on a line.
func printFindings(b *strings.Builder, label string, findings []string) {
	for _, text := range findings {
		fmt.Fprintf(b, "%-9s %s\n\n", label, strings.ReplaceAll(printable(text), ". ", ".\n          "))
	}
}

// readFindings returns the fleet's report at a scope. It is empty if the token or the node's release lacks it.
func readFindings(ctx context.Context, node *client.Client, scope string) (client.FleetHealth, error) {
	health, err := node.FleetHealthIn(ctx, scope)
	if isForbidden(err) || errors.Is(err, client.ErrForeign) {
		return client.FleetHealth{}, nil
	}
	return health, err
}

func (*fleetCommand) examples() string {
	return `Examples:
  aquifer fleet
  aquifer fleet --json | jq -r '.faults[]'

The node asks all others, in every region, and responds within four seconds. A fault needs your
attention, and makes the exit code 1. A notice describes a state that may be intended.
OVERLOAD names a route whose requests wait long, give up or are rejected. It is no fault.
DOWN names a target or a webhook receiver whose work waits for it, with the sum over all nodes.
JOBS counts unfinished jobs and pending webhooks. For a node that is down, it is the last known number.
Pause a route before you stop its backends on purpose, and it is no fault.

Try next: aquifer status
`
}
