package main

import (
	"context"
	"encoding/json/jsontext"
	"fmt"
	"text/tabwriter"
	"time"

	"github.com/aquifer-fleet/aquifer/node/client"
)

// regionsCommand groups the commands for the fleet's regions.
type regionsCommand struct {
	List   listRegionsCommand  `cmd:"" default:"withargs" help:"Show the other regions and their latencies. This is the default subcommand."`
	Drain  drainRegionCommand  `cmd:"" help:"Move a region's jobs to the nearest region, so that you can stop it."`
	Resume resumeRegionCommand `cmd:"" help:"Undo the drain of a region."`
}

// listRegionsCommand lists the other regions as one node sees them.
type listRegionsCommand struct {
	JSON bool `name:"json" help:"Print the node's response as JSON."`
	nodeFlags
}

func (c *listRegionsCommand) Run(p *process, node *client.Client) error {
	view, err := node.Regions(context.Background())
	switch {
	case err != nil:
		return c.explain(err)
	case c.JSON:
		return printJSON(p.stdout, view, jsontext.Multiline(true))
	}
	return printRegions(p, view)
}

func printRegions(p *process, view client.Regions) error {
	w := tabwriter.NewWriter(p.stdout, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "REGION\tSTATE\tNODES\tLATENCY\tMEASURED\tERROR")
	for _, r := range view.Regions {
		latency, measured := "-", "-"
		if r.State == "live" {
			latency = fmt.Sprintf("%.1f ms", r.LatencyMS)
			measured = (time.Duration(r.AgeMS) * time.Millisecond).Round(time.Second).String() + " ago"
		}
		fmt.Fprintf(w, "%s\t%s\t%d of %d\t%s\t%s\t%s\n",
			printable(r.Name), printable(r.State), r.LiveNodes, r.Nodes, latency, measured, printable(r.Error))
	}
	if err := w.Flush(); err != nil {
		return err
	}
	fmt.Fprintf(p.stderr, "seen from %s, discovered by %s\n", printable(view.Self), printable(view.Provider))
	if view.DiscoveryError != "" {
		fmt.Fprintf(p.stderr, "discovery is failing: %s\n", printable(view.DiscoveryError))
	}
	for _, gate := range view.ClosedGates {
		fmt.Fprintf(p.stderr, "%s is not redirected until %s\n", printable(gate.Target), formatDate(gate.Until))
	}
	return nil
}

func (*listRegionsCommand) examples() string {
	return `Examples:
  aquifer regions
  aquifer regions --json | jq -r '.regions[] | select(.state == "live") | .name'

A region is live if one of its nodes is ready, down if none is, and asleep if none is running.
The exit code is 4 if the node has no regions configured.
`
}
