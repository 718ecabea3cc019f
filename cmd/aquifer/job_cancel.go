package main

import (
	"context"
	"encoding/json/jsontext"
	"errors"
	"fmt"

	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// cancelCommand cancels one job, or all unfinished jobs that match a filter. With --webhook pending, it drops webhooks instead.
type cancelCommand struct {
	ID     *nonEmpty   `arg:"" optional:"" name:"id" help:"Id of one job."`
	All    bool        `group:"Unfinished jobs, instead of an id:" help:"All unfinished jobs."`
	Filter filterFlags `embed:"" group:"Unfinished jobs, instead of an id:"`
	JSON   bool        `name:"json" help:"Print the cancelled job as JSON, or with a filter each job's id as a line of JSON."`
	nodeFlags
}

func (c *cancelCommand) Run(p *process, node *client.Client) error {
	if c.ID != nil && !c.All && c.Filter == (filterFlags{Hook: nonEmpty(job.WebhookPending), Scope: c.Filter.Scope}) {
		return c.dropWebhook(p, node, string(*c.ID))
	}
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
	defer c.Filter.noteLeftOut(p.stderr, q)
	q.All = c.All
	noun, verb, webhooks := "job", "cancelled", 0
	if q.Webhook == job.WebhookPending {
		noun, verb = "webhook", "dropped"
	}
	ids := node.CancelMatchingFunc(context.Background(), q, func(n int) { webhooks += n })
	err = printAll(p.stderr, noun, verb, ids, printJobID(p.stdout, c.JSON))
	noteStored(p.stderr, q, err)
	if webhooks > 0 {
		_, _ = fmt.Fprintf(p.stderr, "%s queued; to drop those still pending, give the same filter to: aquifer job cancel --webhook pending --reason cancelled\n",
			plural(webhooks, "webhook"))
	}
	return c.explainFilter(err)
}

func (c *cancelCommand) dropWebhook(p *process, node *client.Client, id string) error {
	err := node.CancelWebhook(context.Background(), id)
	switch rejection, _ := errors.AsType[*fault.Error](err); {
	case fault.Is(err, fault.Conflict):
		return fail(exitFailed, "%s", rejection.Detail)
	case err != nil:
		return c.explain(err)
	}
	return printJobID(p.stdout, c.JSON)(id)
}

func (*cancelCommand) examples() string {
	return `Examples:
  aquifer job cancel ID
  aquifer job cancel --user alice --since 10m
  aquifer job cancel --target api.example.com --key-prefix import-7- --fleet
  aquifer job cancel --webhook pending --receiver old.example.com

Cancelling a job twice is harmless. The exit code is 1 if the job had already finished.
A filter prints the ids of the cancelled jobs. To preview it, give it to aquifer job list --status queued.
With --webhook pending, the command cancels no job. It drops the pending webhooks of an id or a filter,
which aquifer job list --webhook pending shows.
`
}
