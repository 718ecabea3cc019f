package main

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"strconv"
	"text/tabwriter"

	"github.com/aquifer-fleet/aquifer/node/client"
)

// maxPage is the largest page of jobs that a node returns.
const maxPage = 200

// listCommand lists jobs.
type listCommand struct {
	Filter filterFlags `embed:"" group:"Filter:"`
	Limit  int         `default:"20" help:"Maximum number of jobs (default: ${default})." placeholder:"N"`
	JSON   bool        `name:"json" help:"Print each job as a line of JSON."`
	nodeFlags
}

func (c *listCommand) Run(p *process, node *client.Client) error {
	if c.Limit < 1 {
		return fail(exitUsage, "--limit must be at least 1, got %d", c.Limit)
	}
	q, err := c.Filter.query()
	if err != nil {
		return err
	}
	defer c.Filter.noteLeftOut(p.stderr, q)
	q.PageSize = min(c.Limit, maxPage-1) + 1
	found := node.List(context.Background(), q)
	if c.JSON {
		_, err := c.each(found, func(j client.Job) error { return printJSON(p.stdout, j) })
		return err
	}
	return c.table(p, found)
}

// each calls show for each job up to the limit. more reports whether further jobs match.
func (c *listCommand) each(found iter.Seq2[client.Job, error], show func(client.Job) error) (more bool, err error) {
	shown := 0
	for j, err := range found {
		if err != nil {
			return false, c.explainFilter(err)
		}
		if shown == c.Limit {
			return true, nil
		}
		if err := show(j); err != nil {
			return false, err
		}
		shown++
	}
	return false, nil
}

func (c *listCommand) table(p *process, found iter.Seq2[client.Job, error]) error {
	w := tabwriter.NewWriter(p.stdout, 0, 0, 2, ' ', 0)
	none := true
	more, err := c.each(found, func(j client.Job) error {
		if none {
			none = false
			_, _ = fmt.Fprintln(w, "JOB\tCREATED\tSTATUS\tRESPONSE\tWEBHOOK\tUSER\tTOOK\tWAITED\tFOR\tCALL") // tabwriter buffers until Flush
		}
		response := "-"
		if j.ResponseStatus != 0 {
			response = strconv.Itoa(j.ResponseStatus)
		}
		_, err := fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%s\t%s\t%s\n", j.JobID, formatDate(j.CreatedAt), formatStatus(j),
			response, j.Webhook.State, printable(j.UserID), progressColumns(j.Progress), formatRequest(j))
		return err
	})
	err = cmp.Or(err, w.Flush()) // the jobs before an error are valid
	switch {
	case err != nil:
		return err
	case none:
		_, err = fmt.Fprintln(p.stderr, "no such jobs")
	case more:
		_, err = fmt.Fprintln(p.stderr, "there are more; raise --limit or narrow the list")
	}
	return err
}

func (*listCommand) examples() string {
	return `Examples:
  aquifer job list
  aquifer job list --status failed --target api.example.com --limit 100
  aquifer job list --response-status 401
  aquifer job list --webhook failed
  aquifer job list --user alice --json | jq -r .job_id
`
}
