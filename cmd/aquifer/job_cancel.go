package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/fault"
)

// cancelCommand cancels one job, or all unfinished jobs that match a filter.
type cancelCommand struct {
	ID     *nonEmpty   `arg:"" optional:"" name:"id" help:"Id of one job."`
	All    bool        `group:"Unfinished jobs, instead of an id:" help:"All unfinished jobs."`
	Filter filterFlags `embed:"" group:"Unfinished jobs, instead of an id:"`
	JSON   bool        `name:"json" help:"Print the cancelled job as JSON, or with a filter each job's id as a line of JSON."`
	nodeFlags
}

func (c *cancelCommand) Run(p *process, node *client.Client) error {
	if filtered := c.All || c.Filter.narrows(); filtered == (c.ID != nil) {
		return fail(exitUsage, "give either a job id or a filter, such as --user or --all\nSee aquifer job cancel --help.")
	}
	if c.ID == nil {
		return c.cancelMatching(p, node)
	}
	j, err := node.Cancel(context.Background(), string(*c.ID))
	switch rejection, _ := errors.AsType[*fault.Error](err); {
	case fault.Is(err, fault.Conflict):
		return fail(exitFailed, "%s", rejection.Detail)
	case err != nil:
		return c.explain(err)
	case c.JSON:
		return printJSON(p.stdout, j, jsontext.Multiline(true))
	}
	_, err = fmt.Fprintf(p.stdout, "cancelled %s after %s\n", j.JobID, plural(len(j.Attempts), "attempt"))
	return err
}

func (c *cancelCommand) cancelMatching(p *process, node *client.Client) error {
	q, err := c.Filter.query()
	if err != nil {
		return err
	}
	q.All = c.All
	ids := node.CancelMatching(context.Background(), q)
	return c.explainFilter(printAll(p.stderr, "cancelled", ids, func(id string) error {
		if c.JSON {
			return printJSON(p.stdout, map[string]string{"job_id": id})
		}
		_, err := fmt.Fprintln(p.stdout, id)
		return err
	}))
}

func (*cancelCommand) examples() string {
	return `Examples:
  aquifer job cancel ID
  aquifer job cancel --user alice --since 10m
  aquifer job cancel --target api.example.com --key-prefix import-7-

Cancelling a job twice is harmless. The exit code is 1 if the job had already finished.
A filter prints the ids of the cancelled jobs. To preview it, give it to aquifer job list --status queued.
`
}
