package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/aquifer-fleet/aquifer/node/client"
)

// userCommand prints one user's timeline, or deletes the user.
type userCommand struct {
	ID     nonEmpty `arg:"" name:"id" help:"Id of the user."`
	At     string   `placeholder:"TIME" help:"End with this minute in local time, such as 14:05 or '2026-01-31 14:05'."`
	Limit  int      `default:"50" placeholder:"N" help:"Maximum number of jobs and calls, up to 200 (default: ${default})."`
	Delete bool     `help:"Cancel the user's work, and delete the user's jobs, files, batches and sessions in the whole fleet."`
	Host   nonEmpty `placeholder:"HOST" help:"With --delete, keep the sessions at a site's other hosts, and the jobs that write to them."`
	JSON   bool     `name:"json" help:"Print JSON."`
	nodeFlags
}

func (c *userCommand) Run(p *process, node *client.Client) error {
	switch {
	case c.Delete && c.At != "":
		return fail(exitUsage, "--at must be absent with --delete, which deletes everything of the user")
	case c.Delete:
		return c.delete(p, node)
	case c.Host != "":
		return fail(exitUsage, "--host requires --delete")
	}
	var before time.Time
	if c.At != "" {
		text := c.At
		if !strings.Contains(text, " ") {
			text = time.Now().Format(time.DateOnly) + " " + text
		}
		at, err := time.ParseInLocation("2006-01-02 15:04", text, time.Local)
		if err != nil {
			return fail(exitUsage, "--at must be a time such as 14:05 or '2026-01-31 14:05', got %q", c.At)
		}
		if text != c.At && at.After(time.Now()) { // the latest such time was yesterday
			at = at.AddDate(0, 0, -1)
		}
		before = at.Add(time.Minute)
	}
	t, err := node.Timeline(context.Background(), string(c.ID), before, c.Limit)
	switch {
	case err != nil:
		return c.explain(err)
	case c.JSON:
		err = printJSON(p.stdout, t)
	default:
		err = printTimeline(p.stdout, t)
	}
	if t.NextCursor != "" {
		_, _ = fmt.Fprintln(p.stderr, "there may be older entries; raise --limit, or give an earlier time with --at")
	}
	if err == nil && len(t.Missing) > 0 {
		return fail(exitTryLater, "the timeline is incomplete. %s", printable(strings.Join(t.Missing, " ")))
	}
	return err
}

func printTimeline(out io.Writer, t client.Timeline) error {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "TIME ("+time.Now().Format("MST")+")\tID\tREGION\tSTATUS\tRESPONSE\tTOOK\tWAITED\tFOR\tCALL")
	for _, e := range t.Entries {
		if j := e.Job; j != nil {
			fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%v\t%s\t%s\n", formatDate(e.At), j.JobID, cmp.Or(printable(j.Region), "-"),
				formatStatus(*j), orDash(j.ResponseStatus), progressColumns(j.Progress), formatRequest(*j))
		} else if s := e.Session; s != nil {
			fmt.Fprintf(w, "%s\t%s\t%s\tsession\t-\t-\t-\t-\t%s\n", formatDate(e.At), printable(s.SessionID),
				cmp.Or(printable(s.Region), "-"), plural(int(s.Records), "message"))
		}
	}
	if len(t.Routes) > 0 {
		fmt.Fprintln(w, "\nROUTE\tRUNNING\tWAITING\tFOR\tMAX CONCURRENT\tTPM\tTOKENS TODAY\tTOKENS PER DAY")
	}
	for _, r := range t.Routes {
		fmt.Fprintf(w, "%s\t%d\t%d\t%s\t%v\t%v\t%d\t%v\n", printable(r.Route), r.Running, r.Waiting,
			cmp.Or(printable(r.WaitReason), "-"), orDash(r.Limits.MaxConcurrent), orDash(int64(r.Limits.TPM)),
			r.TokensToday, orDash(r.Limits.TokensPerDay))
	}
	if err := w.Flush(); err != nil || len(t.Usage) == 0 {
		return err
	}
	fmt.Fprintln(out)
	return printUsageTable(out, t.Usage, []string{"day", "route", "model"})
}

func orDash[N int | int64](n N) any {
	if n == 0 {
		return "-"
	}
	return n
}

func (*userCommand) examples() string {
	return `Examples:
  aquifer user ada
  aquifer user ada --at 14:05
  aquifer user ada --delete

Any node reports for the whole fleet. The command needs an admin token, or that user's token.
--delete needs an API token or an admin token. It cannot be undone, and is safe to repeat.
It exits with 5 if a node that it has not reached may still run the user's jobs.
`
}
