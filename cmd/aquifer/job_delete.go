package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"github.com/aquifer-fleet/aquifer/node/client"
)

// deleteCommand deletes finished jobs by ID or by filter.
type deleteCommand struct {
	IDs    []nonEmpty  `arg:"" optional:"" name:"id" help:"Ids of finished jobs."`
	All    bool        `group:"Finished jobs, instead of ids:" help:"All finished jobs."`
	Filter filterFlags `embed:"" group:"Finished jobs, instead of ids:" set:"statuses=completed or failed" set:"deliveries=none"` //nolint:staticcheck // kong reads repeated tags
	JSON   bool        `name:"json" help:"Print each deleted job's id as a line of JSON."`
	nodeFlags
}

func (c *deleteCommand) Run(p *process, node *client.Client) error {
	if filtered := c.All || c.Filter.narrows(); filtered == (len(c.IDs) > 0) {
		return fail(exitUsage, "give either job ids or a filter, such as --user or --all\nSee aquifer job delete --help.")
	}
	show := printJobID(p.stdout, c.JSON)
	if len(c.IDs) == 0 {
		return c.deleteMatching(p, node, show)
	}
	for _, id := range c.IDs {
		err := node.Delete(context.Background(), string(id))
		if response, ok := errors.AsType[*client.Error](err); ok && response.Status == http.StatusConflict {
			return fail(exitFailed, "%s: %s", id, response.Fault.Detail)
		}
		if err == nil {
			err = show(string(id))
		}
		if err != nil {
			return c.explainFilter(err)
		}
	}
	return nil
}

func (c *deleteCommand) deleteMatching(p *process, node *client.Client, show func(string) error) error {
	q, err := c.Filter.query()
	if err != nil {
		return err
	}
	defer c.Filter.noteLeftOut(p.stderr, q)
	q.All = c.All
	err = printAll(p.stderr, "job", "deleted", node.DeleteMatching(context.Background(), q), show)
	noteStored(p.stderr, q, err)
	if n := q.Totals.Kept; n > 0 {
		_, _ = fmt.Fprintf(p.stderr, "%s kept: unfinished, with a pending webhook, or part of a batch\n", plural(n, "job"))
	}
	return c.explainFilter(err)
}

func (*deleteCommand) examples() string {
	return `Examples:
  aquifer job delete ID
  aquifer job delete --user alice
  aquifer job delete --until 7d
  aquifer job delete --status failed --target api.example.com

The command removes each job with its result and its credentials, frees its idempotency key, and prints its id.
It stops at the first id that it cannot delete. To preview a filter, give it to aquifer job list.
`
}
