package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/fault"
)

// cancelCommand cancels one job.
type cancelCommand struct {
	ID   nonEmpty `arg:"" name:"id" help:"Id of the job."`
	JSON bool     `name:"json" help:"Print the cancelled job as JSON."`
	nodeFlags
}

func (c *cancelCommand) Run(p *process, node *client.Client) error {
	j, err := node.Cancel(context.Background(), string(c.ID))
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

func (*cancelCommand) examples() string {
	return `Examples:
  aquifer job cancel ID
  aquifer job list --user alice --status queued --json | jq -r .job_id | xargs -n1 aquifer job cancel

Cancelling a job twice is harmless. The exit code is 1 if the job had already finished.
`
}
