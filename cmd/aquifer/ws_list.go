package main

import (
	"cmp"
	"context"
	"fmt"
	"text/tabwriter"

	"github.com/aquifer-fleet/aquifer/node/client"
)

// wsListCommand lists the sessions that have a transcript.
type wsListCommand struct {
	User   nonEmpty `once:"" placeholder:"ID" help:"Only this user's sessions."`
	Node   bool     `xor:"scope" help:"Only sessions of the node at --server."`
	Region bool     `xor:"scope" help:"The sessions of every node of its region. This is the default without --user."`
	Fleet  bool     `xor:"scope" help:"With --user, the sessions of every node of every region. This is the default then."`
	JSON   bool     `name:"json" help:"Print each session as a line of JSON."`
	nodeFlags
}

func (c *wsListCommand) Run(p *process, node *client.Client) error {
	scope := scopeFlags{Node: c.Node, Region: c.Region, Fleet: c.Fleet}.scope("")
	w := tabwriter.NewWriter(p.stdout, 0, 0, 2, ' ', 0)
	none := true
	for s, err := range node.Sessions(context.Background(), client.SessionQuery{UserID: string(c.User), Scope: scope}) {
		switch {
		case err != nil:
			return cmp.Or(w.Flush(), c.explain(err)) // the sessions before an error are valid
		case c.JSON:
			if err := printJSON(p.stdout, s); err != nil {
				return err
			}
			continue
		case none:
			none = false
			fmt.Fprintln(w, "SESSION\tUSER\tROUTE\tHOST\tREGION\tNODE\tRECORDS\tUPDATED\tKEY") // tabwriter buffers until Flush
		}
		for _, cell := range []string{s.SessionID, s.UserID, s.Route, s.Host, s.Region, s.Node} {
			fmt.Fprint(w, printable(cmp.Or(cell, "-")), "\t")
		}
		fmt.Fprintf(w, "%d\t%s\t%s\n", s.Records, formatDate(s.UpdatedAt), printable(s.Key))
	}
	if none && !c.JSON {
		fmt.Fprintln(p.stderr, "no such sessions")
	}
	return w.Flush()
}

func (*wsListCommand) examples() string {
	return `Examples:
  aquifer ws list
  aquifer ws list --user ada --json | jq -r .key
`
}
