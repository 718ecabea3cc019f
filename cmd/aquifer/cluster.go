package main

import (
	"context"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"io"
	"slices"
	"text/tabwriter"

	"github.com/aquifer-fleet/aquifer/node/client"
)

// clusterCommand groups the commands for a node's cluster.
type clusterCommand struct {
	Members  membersCommand  `cmd:"" default:"withargs" help:"List the nodes of the cluster. This is the default subcommand."`
	Owner    ownerCommand    `cmd:"" help:"Print the node that owns a tenant."`
	Takeover takeoverCommand `cmd:"" help:"Move the jobs of a dead node or region to other nodes now."`
	Forget   forgetCommand   `cmd:"" help:"Give up the jobs of a node that is gone for good."`
}

// membersCommand lists the cluster members as one node sees them.
type membersCommand struct {
	JSON bool `name:"json" help:"Print the node's view of the cluster as JSON."`
	nodeFlags
}

func (c *membersCommand) Run(p *process, node *client.Client) error {
	h, err := node.Health(context.Background())
	switch {
	case err != nil:
		return c.explain(err)
	case h.Cluster == nil:
		return fail(exitNotFound, "the node is in no cluster")
	case h.NamesHidden:
		return errors.New("the node does not name its members to this client; set AQUIFER_TOKEN to an API or admin token, " +
			"or connect from its AQUIFER_TRUSTED_NETWORKS")
	case c.JSON:
		err = printJSON(p.stdout, h.Cluster, jsontext.Multiline(true))
	default:
		err = printMembers(p, h.Cluster)
	}
	if err == nil && h.Cluster.Unsettled != "" {
		err = fail(exitTryLater, "%s does not know its cluster yet: %s", h.Cluster.Self.ID, printable(h.Cluster.Unsettled))
	}
	return err
}

func printMembers(p *process, c *client.Cluster) error {
	w := tabwriter.NewWriter(p.stdout, 0, 0, 2, ' ', 0)
	_, _ = fmt.Fprintln(w, "NODE\tSTATE\tTENANTS\tADDRESS\tNOTE") // tabwriter buffers until Flush
	for _, m := range c.Nodes {
		_, _ = fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\n", printable(m.ID), printable(m.State), formatLoad(m, c), printable(m.Address), formatNote(m, c))
	}
	if err := w.Flush(); err != nil {
		return err
	}
	when := ""
	if c.StaleSince != 0 {
		when = ", stale since " + formatDate(c.StaleSince)
	}
	_, err := fmt.Fprintf(p.stderr, "seen from %s, discovered by %s%s\n", printable(c.Self.ID), printable(c.Provider), when)
	return err
}

// formatLoad returns a member's active tenants and its capacity. Members of a static list do not exchange these figures.
func formatLoad(m client.Member, c *client.Cluster) string {
	switch {
	case m.ID == c.Self.ID:
		return fmt.Sprintf("%d of %d", c.ActiveUsers, c.UserCapacity)
	case m.UserCapacity == 0:
		return "?"
	default:
		return fmt.Sprintf("%d of %d", m.ActiveUsers, m.UserCapacity)
	}
}

func formatNote(m client.Member, c *client.Cluster) string {
	switch {
	case m.ID == c.Self.ID:
		return "this node"
	case slices.Contains(c.PrunedIDs, m.ID):
		return "unreachable"
	case slices.Contains(c.DifferingIDs, m.ID):
		return "configuration differs"
	default:
		return ""
	}
}

// ownerCommand prints the node that owns a tenant.
type ownerCommand struct {
	Tenant string `arg:"" name:"tenant" help:"The user_id of jobs."`
	JSON   bool   `name:"json" help:"Print the node's response as JSON."`
	nodeFlags
}

func (c *ownerCommand) Run(p *process, node *client.Client) error {
	o, err := node.Owner(context.Background(), c.Tenant)
	switch {
	case err != nil:
		return c.explain(err)
	case c.JSON:
		return printJSON(p.stdout, o)
	}
	_, err = io.WriteString(p.stdout, printable(o.ID)+"  "+printable(o.Address)+"\n")
	return err
}

func (*membersCommand) examples() string {
	return `Examples:
  aquifer cluster
  aquifer cluster --json | jq -r '.nodes[].id'

The table shows one node's view: each member's state, its active tenants and tenant capacity, and
whether it is temporarily skipped because it was unreachable. The exit code is 4
if the node is not in a cluster, and 5 if it has not discovered its cluster yet.

Try next: aquifer cluster owner TENANT
`
}

func (*ownerCommand) examples() string {
	return `Examples:
  aquifer cluster owner alice
  aquifer job list --user alice --local --server $(aquifer cluster owner alice --json | jq -r .address)

The owner is the node that would receive the tenant's next job, according to the queried node. Earlier
jobs may still be on another node. The exit code is 4 if the node is not in a cluster, and 5 if it has
not discovered its cluster yet.
`
}
