package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/aquifer-fleet/aquifer/internal/display"
	"github.com/aquifer-fleet/aquifer/node/client"
)

// reloadCommand makes a node read its files again.
type reloadCommand struct {
	Fleet bool `help:"Reload every node of every region."`
	Force bool `help:"Apply the file even if a working route would have no working backend."`
	JSON  bool `name:"json" help:"Print the node's response as JSON."`
	nodeFlags
}

func (c *reloadCommand) Run(p *process, node *client.Client) error {
	if c.Fleet {
		return c.reloadFleet(p, node)
	}
	send := node.Reload
	if c.Force {
		send = node.ForceReload
	}
	r, err := send(context.Background())
	switch {
	case err != nil:
		return c.explainReload(err)
	case c.JSON:
		return printJSON(p.stdout, r)
	}
	for _, warning := range r.Warnings {
		fmt.Fprintln(p.stderr, "warning:", printable(warning))
	}
	_, err = fmt.Fprintf(p.stdout, "node %s reloaded: %s\n", printable(r.Node), printable(strings.Join(r.Sources, ", ")))
	return err
}

func (c *reloadCommand) reloadFleet(p *process, node *client.Client) error {
	send := node.ReloadFleet
	if c.Force {
		send = node.ForceReloadFleet
	}
	r, err := send(context.Background())
	switch {
	case err != nil:
		return c.explain(err)
	case c.JSON:
		err = printJSON(p.stdout, r)
	default:
		for _, n := range r.Nodes {
			printNodeReload(p, n)
		}
	}
	if slices.ContainsFunc(r.Nodes, func(n client.NodeReload) bool { return n.Error != "" }) {
		return errors.New("not every node has reloaded; repeat the command once the cause is fixed")
	}
	return err
}

func printNodeReload(p *process, n client.NodeReload) {
	var parts []string
	if n.Node != "" {
		parts = append(parts, "node "+n.Node)
	}
	if n.Region != "" {
		parts = append(parts, "region "+n.Region)
	}
	name := cmp.Or(printable(strings.Join(parts, " in ")), "discovery")
	if n.Error != "" {
		fmt.Fprintf(p.stdout, "%s failed: %s\n", name, display.Lines(n.Error))
	} else {
		fmt.Fprintf(p.stdout, "%s reloaded: %s\n", name, printable(strings.Join(n.Sources, ", ")))
	}
	for _, warning := range n.Warnings {
		fmt.Fprintf(p.stderr, "warning: %s: %s\n", name, printable(warning))
	}
}

func (c *reloadCommand) explainReload(err error) error {
	response, ok := errors.AsType[*client.Error](err)
	if !ok || response.Status != http.StatusUnprocessableEntity {
		return c.explain(err)
	}
	return fail(exitUsage, "%s", response.Fault.Detail)
}

func (*reloadCommand) examples() string {
	return `Examples:
  aquifer reload
  aquifer reload --fleet
  aquifer reload --server http://node-b:8080

The node reads its YAML file, its TLS certificate, its certificate authorities and its token files
again, as on SIGHUP. If a file is invalid, the node keeps that file's previous contents, and the command
lists the problems and exits with 2. Without --force, that includes a YAML file that leaves a working
route without a working backend.
The command needs an admin token if the node has tokens.

Only the node at --server reloads. With --fleet, every node of every region reads its own files, so copy
them there first. The command then reports on each node, and exits with 1 unless all have reloaded.

Try next: aquifer targets
`
}
