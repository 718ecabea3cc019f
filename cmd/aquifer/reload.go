package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/aquifer-fleet/aquifer/node/client"
)

// reloadCommand makes a node read its files again.
type reloadCommand struct {
	JSON bool `name:"json" help:"Print the node's response as JSON."`
	nodeFlags
}

func (c *reloadCommand) Run(p *process, node *client.Client) error {
	r, err := node.Reload(context.Background())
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

func (c *reloadCommand) explainReload(err error) error {
	if errors.Is(err, client.ErrForeign) {
		return fail(exitUsage, "the server at %s is not an Aquifer node, or runs an older release, which reloads only on SIGHUP", c.Server)
	}
	response, ok := errors.AsType[*client.Error](err)
	if !ok || response.Status != http.StatusUnprocessableEntity {
		return c.explain(err)
	}
	lines := strings.Split(response.Fault.Detail, "\n")
	for i, line := range lines {
		lines[i] = printable(line)
	}
	return fail(exitUsage, "%s", strings.Join(lines, "\n"))
}

func (*reloadCommand) examples() string {
	return `Examples:
  aquifer reload
  aquifer reload --server http://node-b:8080

The node reads its YAML file, its TLS certificate and its token files again, as on SIGHUP. If a file is
invalid, the node keeps that file's previous contents, and the command lists the problems and exits
with 2. Only the node at --server reloads, so run the command once for each node of a cluster. It needs
an admin token if the node has tokens.

Try next: aquifer targets
`
}
