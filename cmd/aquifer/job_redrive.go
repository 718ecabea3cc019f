package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// redriveCommand runs one finished job again, or all that match a filter.
type redriveCommand struct {
	ID            *nonEmpty   `arg:"" optional:"" name:"id" help:"Id of one finished job."`
	All           bool        `group:"Finished jobs, instead of an id:" help:"All failed jobs, except cancelled jobs."`
	Filter        filterFlags `embed:"" group:"Finished jobs, instead of an id:" set:"statuses=completed or failed"`
	Header        []string    `sep:"none" help:"Header to set in the new jobs, such as a new Authorization. May be repeated." placeholder:"'NAME: VALUE'"`
	WebhookHeader []string    `sep:"none" help:"Header to set in their webhooks. May be repeated." placeholder:"'NAME: VALUE'"`
	Again         bool        `help:"With an id: run the job even if it was redriven before. With --webhook: allow completed jobs."`
	WebhookOnly   bool        `help:"Send the webhooks again, and run no job. A filter needs --webhook."`
	SessionHost   string      `help:"With an id and --webhook-only: deliver to the session at this host." placeholder:"HOST"`
	JSON          bool        `name:"json" help:"Print each new job's receipt as a line of JSON."`
	nodeFlags
}

func (c *redriveCommand) Run(p *process, node *client.Client) (err error) {
	if filtered := c.All || c.Filter.narrows(); filtered == (c.ID != nil) {
		return fail(exitUsage, "give either a job id or a filter, such as --target or --all\nSee aquifer job redrive --help.")
	}
	if selects := c.ID != nil || c.Filter.Hook != ""; c.Again && (!selects || c.WebhookOnly) {
		return fail(exitUsage, "--again needs a job id or --webhook, and cannot be combined with --webhook-only")
	}
	if c.SessionHost != "" {
		return c.redeliverToHost(p, node)
	}
	var changes client.HeaderChanges
	if changes.Headers, err = parseHeaders(c.Header); err != nil {
		return err
	}
	if changes.WebhookHeaders, err = parseHeaderFlag("--webhook-header", c.WebhookHeader); err != nil {
		return err
	}
	if c.WebhookOnly {
		return c.redeliver(p, node, changes.WebhookHeaders)
	}
	if c.ID == nil {
		return c.redriveMatching(p, node, changes)
	}
	redrive := node.RedriveWith
	if c.Again {
		redrive = node.RedriveAgain
	}
	receipt, err := redrive(context.Background(), string(*c.ID), changes)
	if err != nil {
		return c.explain(err)
	}
	if receipt.Duplicate {
		_, _ = fmt.Fprintf(p.stderr, "the job was redriven before, and its rerun is %s; --again runs it once more\n",
			receipt.Status)
	}
	return c.print(p, receipt)
}

const needsReceiver = "--webhook-header with a filter needs --receiver HOST, so that no other receiver gets the header"

func (c *redriveCommand) redriveMatching(p *process, node *client.Client, changes client.HeaderChanges) error {
	q, err := c.Filter.query()
	switch {
	case err != nil:
		return err
	case len(changes.Headers) > 0 && q.Target == "":
		return fail(exitUsage, "--header with a filter needs --target HOST, so that no other host gets the header")
	case len(changes.WebhookHeaders) > 0 && q.Receiver == "":
		return fail(exitUsage, needsReceiver)
	case q.Webhook != "" && q.Status == job.Completed && !c.Again:
		return fail(exitUsage, "--webhook with --status completed needs --webhook-only to send only the webhooks, "+
			"or --again to run the completed jobs again")
	case q.Webhook != "" && !c.Again:
		_, _ = fmt.Fprintln(p.stderr, "note: this runs failed jobs again; --webhook-only sends only webhooks")
	}
	q.Again = c.Again
	defer c.Filter.noteLeftOut(p.stderr, q)
	defer noteOldest(p.stderr, q)
	receipts := node.RedriveMatching(context.Background(), q, changes)
	err = printAll(p.stderr, "job", "redriven", receipts, func(r client.Receipt) error { return c.print(p, r) })
	if n := q.Totals.Kept; n > 0 {
		_, _ = fmt.Fprintf(p.stderr, "%s left out: without stored credentials, or redriven meanwhile\n", plural(n, "job"))
	}
	return c.explainFilter(err)
}

func (c *redriveCommand) redeliver(p *process, node *client.Client, headers map[string]string) error {
	show := printJobID(p.stdout, c.JSON)
	q, err := c.Filter.query()
	switch {
	case err != nil:
		return err
	case len(c.Header) > 0:
		return fail(exitUsage, "--header cannot be combined with --webhook-only, which runs no job; use --webhook-header")
	case c.ID != nil:
		if err := node.RedriveWebhookWith(context.Background(), string(*c.ID), headers); err != nil {
			return c.explain(err)
		}
		return show(string(*c.ID))
	case q.Webhook == "":
		return fail(exitUsage, "--webhook-only with a filter needs a state, such as --webhook rejected or --webhook failed")
	case len(headers) > 0 && q.Receiver == "":
		return fail(exitUsage, needsReceiver)
	}
	defer c.Filter.noteLeftOut(p.stderr, q)
	defer noteOldest(p.stderr, q)
	err = printAll(p.stderr, "webhook", "queued", node.RedriveWebhooks(context.Background(), q, headers), show)
	if n := q.Totals.Kept; n > 0 {
		_, _ = fmt.Fprintf(p.stderr, "%s left out: without stored credentials; see --webhook-header\n", plural(n, "webhook"))
	}
	return c.explainFilter(err)
}

func (c *redriveCommand) redeliverToHost(p *process, node *client.Client) error {
	if c.ID == nil || !c.WebhookOnly || len(c.Header)+len(c.WebhookHeader) > 0 {
		return fail(exitUsage, "--session-host needs a job id and --webhook-only, and cannot be combined with headers")
	}
	if err := node.RedriveWebhookTo(context.Background(), string(*c.ID), c.SessionHost); err != nil {
		return c.explain(err)
	}
	return printJobID(p.stdout, c.JSON)(string(*c.ID))
}

func (c *redriveCommand) print(p *process, r client.Receipt) error {
	if c.JSON {
		return printJSON(p.stdout, r)
	}
	_, err := fmt.Fprintln(p.stdout, r.JobID)
	return err
}

// temporary returns the rejection in err, and reports whether the same request may be accepted later.
func temporary(err error) (*fault.Error, bool) {
	f, ok := errors.AsType[*fault.Error](err)
	return f, ok && (f.Kind == fault.Overloaded || f.Kind == fault.Draining || f.Kind == fault.Unavailable)
}

// retryWait returns how long to wait after a temporary rejection.
func retryWait(rejection *fault.Error) time.Duration { return max(rejection.RetryAfter, time.Second) }

func (*redriveCommand) examples() string {
	return `Examples:
  aquifer job redrive ID
  aquifer job redrive --target api.example.com --since 1h --fleet
  aquifer job redrive --user alice --reason 'upstream returned 5'
  aquifer job redrive --target api.example.com --response-status 401 --header 'Authorization: Bearer ...'
  aquifer job redrive --webhook-only --webhook rejected --receiver app.example.com

The ids of the new jobs are written to standard output. A job is redriven once, and a filter skips
reruns that have worked, so the command can be run again.
Without --status or --response-status, a filter selects only failed jobs.
Failed jobs can stay for many days, so limit a filter with --since. aquifer job list previews it.
A redrive by filter ends with the age of its oldest job.
`
}
