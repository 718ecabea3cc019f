package main

import (
	"fmt"
	"io"
	"strings"

	"github.com/aquifer-fleet/aquifer/node/client"
)

// viewFlags choose the nodes whose numbers a command adds up.
type viewFlags struct {
	Node   bool `xor:"scope" help:"Only the node at --server. This is the default with --json."`
	Region bool `xor:"scope" help:"Every node of its region. This is the default without --json."`
	Fleet  bool `xor:"scope" help:"Every node of every region."`
}

// scope returns the API's scope, or "" for the JSON of one node.
func (f viewFlags) scope(asJSON bool) string {
	if asJSON {
		return scopeFlags(f).scope("")
	}
	return scopeFlags(f).scope(client.ScopeRegion)
}

// checkComplete warns of the nodes and regions that a view lacks. With --fleet, that is an error.
func (f viewFlags) checkComplete(stderr io.Writer, missing []string) error {
	if len(missing) == 0 {
		return nil
	}
	problem := "no data from " + printable(strings.Join(missing, ", ")) + "; see aquifer fleet"
	if f.Fleet {
		return fail(exitFailed, "%s", problem)
	}
	_, err := fmt.Fprintln(stderr, "aquifer: warning:", problem)
	return err
}

// formatCoverage says which nodes a view covers. It returns "" if there is only one.
func formatCoverage(c client.Coverage) string {
	text := plural(c.Nodes, "node")
	if c.Region != "" {
		text += " of region " + printable(c.Region)
	}
	switch {
	case c.Scope == client.ScopeFleet && c.Region != "":
		return plural(c.Nodes, "node") + " of the fleet"
	case len(c.LeftOut) > 0 && c.Scope == client.ScopeNode:
		return "this node, not " + printable(strings.Join(c.LeftOut, ", "))
	case len(c.LeftOut) > 0:
		return text + "; --fleet adds " + printable(strings.Join(c.LeftOut, ", "))
	case c.Nodes > 1:
		return text
	}
	return ""
}
