package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/fault"
)

// redriveCommand runs one finished job again, or all failed jobs that match a filter.
type redriveCommand struct {
	ID     *nonEmpty    `arg:"" optional:"" name:"id" help:"Id of one finished job."`
	Filter redriveFlags `embed:"" group:"Failed jobs, instead of an id:"`
	JSON   bool         `name:"json" help:"Print each new job's receipt as a line of JSON."`
	nodeFlags
}

// redriveFlags select failed jobs. The zero value means that no filter was given.
type redriveFlags struct {
	All    bool           `help:"All failed jobs of the node, except cancelled jobs."`
	User   nonEmpty       `help:"Only jobs of this tenant." placeholder:"NAME"`
	To     nonEmpty       `name:"target" help:"Only jobs for this target, as in their URL." placeholder:"HOST[:PORT]"`
	Reason nonEmpty       `help:"Only jobs whose failure reason starts with this text." placeholder:"TEXT"`
	Since  *time.Duration `help:"Only jobs that failed within this time, such as 30m." placeholder:"TIME"`
}

func (c *redriveCommand) Run(p *process, node *client.Client) error {
	if filtered := c.Filter != (redriveFlags{}); filtered == (c.ID != nil) {
		return fail(exitUsage, "give either a job id or a filter, such as --target or --all\nSee aquifer job redrive --help.")
	}
	if c.ID == nil {
		return c.redriveFailed(p, node)
	}
	receipt, err := node.Redrive(context.Background(), string(*c.ID))
	if err != nil {
		return c.explain(err)
	}
	return c.print(p, receipt)
}

func (c *redriveCommand) redriveFailed(p *process, node *client.Client) error {
	filter := client.RedriveFilter{UserID: string(c.Filter.User), Target: string(c.Filter.To), Reason: string(c.Filter.Reason)}
	if c.Filter.Since != nil {
		filter.Since = time.Now().Add(-*c.Filter.Since)
	}
	for count := 0; ; {
		page, err := node.RedriveFailed(context.Background(), filter)
		if rejection, ok := temporary(err); ok {
			_, _ = fmt.Fprintf(p.stderr, "%s redriven; waiting %s: %s\n", plural(count, "job"), retryWait(rejection), printable(rejection.Detail))
			<-time.After(retryWait(rejection))
			continue
		}
		if err != nil {
			return c.explain(err)
		}
		for _, receipt := range page.Redriven {
			if err := c.print(p, receipt); err != nil {
				return err
			}
		}
		count += len(page.Redriven)
		filter.Cursor = page.NextCursor
		if filter.Cursor == "" {
			_, err = fmt.Fprintf(p.stderr, "%s redriven\n", plural(count, "job"))
			return err
		}
	}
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
  aquifer job redrive --target api.example.com --since 1h
  aquifer job redrive --user alice --reason 'upstream returned 5'

The ids of the new jobs are written to standard output. A filter skips jobs that were redriven before,
so the command can be run again. In a cluster, a filter covers only the node that --server names.
`
}
