package main

import (
	"context"
	"fmt"
	"strings"

	"github.com/aquifer-fleet/aquifer/node/client"
)

// groupCommand counts the members of a group, or cancels the group.
type groupCommand struct {
	Name   nonEmpty `arg:"" name:"name" help:"Name of the group."`
	User   nonEmpty `help:"User whose group it is (default: the user of a user token, else cli)." placeholder:"NAME"`
	Cancel bool     `help:"Cancel the jobs after the group, through all later stages, and then its members."`
	JSON   bool     `name:"json" help:"Print the node's response as JSON."`
	nodeFlags
}

func (c *groupCommand) Run(p *process, node *client.Client) error {
	var response any
	var line string
	err := withDefaultUser(string(c.User), func(user string) (err error) {
		response, line, err = c.request(node, user)
		if user != "" { // the default user may not be the one that the caller meant
			line = fmt.Sprintf("group %s of user %s: %s", c.Name, user, line)
		}
		return err
	})
	switch {
	case err != nil:
		return c.explain(err)
	case c.JSON:
		err = printJSON(p.stdout, response)
	default:
		_, err = fmt.Fprintln(p.stdout, printable(line))
	}
	if done, ok := response.(client.GroupCancellation); ok && len(done.Skipped) > 0 {
		return fmt.Errorf("no response from %s; the group's jobs may still run there, until the cancellation arrives",
			printable(strings.Join(done.Skipped, ", ")))
	}
	return err
}

// request returns the node's response, and the same in words.
func (c *groupCommand) request(node *client.Client, user string) (response any, line string, err error) {
	if c.Cancel {
		done, err := node.CancelGroup(context.Background(), user, string(c.Name))
		return done, plural(done.Cancelled, "job") + " cancelled", err
	}
	g, err := node.Group(context.Background(), user, string(c.Name))
	line = fmt.Sprintf("%s, %d queued, %d completed, %d failed",
		plural(g.Total, "member"), g.Queued, g.Completed, g.Failed)
	if len(g.Skipped) > 0 {
		line += "; no response from " + strings.Join(g.Skipped, ", ")
	}
	return g, line, err
}

func (*groupCommand) examples() string {
	return `Examples:
  aquifer job submit --file searches.jsonl --user alice --group q1
  aquifer job submit --url https://app.example.com/answer --user alice --after q1
  aquifer job group q1 --user alice
  aquifer job group q1 --user alice --cancel

The command covers all regions. A group without members has zeros.
For an hour after --cancel, each new job that names the group is cancelled too.

Try next: aquifer job list --user alice --group q1
`
}
