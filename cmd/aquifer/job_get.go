package main

import (
	"cmp"
	"context"
	"encoding/json/jsontext"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// getCommand shows one job.
type getCommand struct {
	ID   nonEmpty `arg:"" name:"id" help:"Id of the job."`
	JSON bool     `name:"json" xor:"form" help:"Print the job as JSON."`
	Body bool     `xor:"form" help:"Print nothing but the body of the result, byte for byte."`
	nodeFlags
}

func (c *getCommand) Run(p *process, node *client.Client) error {
	j, err := node.Get(context.Background(), string(c.ID))
	switch {
	case err != nil:
		return c.explain(err)
	case c.JSON:
		return printJSON(p.stdout, j, jsontext.Multiline(true))
	case c.Body:
		return printBody(p.stdout, j)
	default:
		_, err = io.WriteString(p.stdout, formatJob(j))
		return err
	}
}

func printBody(w io.Writer, j client.Job) error {
	if j.Result == nil {
		return fail(exitFailed, "the job has no result: it is %s", j.Status)
	}
	body, err := j.Result.Bytes()
	if err != nil {
		return err
	}
	_, err = w.Write(body)
	return err
}

// formatJob renders a job as human-readable text.
func formatJob(j client.Job) string {
	var b strings.Builder
	row := func(name, format string, args ...any) {
		fmt.Fprintf(&b, "%-9s %s\n", name, printable(strings.TrimRight(fmt.Sprintf(format, args...), " ")))
	}
	row("job", "%s", j.JobID)
	row("status", "%s %s", formatStatus(j), formatReason(j.Reason))
	if j.Progress.Phase != "" {
		row("took", "%s", formatProgress(j.Progress))
	}
	row("call", "%s", formatRequest(j))
	row("user", "%s", j.UserID)
	if j.IdempotentKey != "" {
		row("key", "%s", j.IdempotentKey)
	}
	if j.OrderKey != "" {
		row("order key", "%s", j.OrderKey)
	}
	if j.Group != "" {
		row("group", "%s", j.Group)
	}
	if j.After != "" {
		row("after", "group %s", j.After)
	}
	if j.Priority != "" {
		row("priority", "%s", j.Priority)
	}
	row("created", "%s", formatDate(j.CreatedAt))
	if j.ExecuteAfter != 0 {
		row("after", "%s", formatDate(j.ExecuteAfter))
	}
	if j.ExecuteBefore != 0 {
		row("before", "%s", formatDate(j.ExecuteBefore))
	}
	if j.RedriveOf != "" {
		row("rerun of", "%s", j.RedriveOf)
	}
	if j.FinalURL != "" {
		row("final URL", "%s", j.FinalURL)
	}
	if j.RedrivenAs != "" {
		row("rerun as", "%s", j.RedrivenAs)
	}
	if w := j.Waiting; w != nil {
		row("waits", "%s", formatWaiting(w, j.Progress.WaitReason))
	}
	row("webhook", "%s", formatWebhook(j))
	for _, a := range j.Attempts {
		row("attempt", "%s", formatAttempt(a))
	}
	if r := j.Result; r != nil {
		row("result", "status %d %s", r.ResponseStatus, r.ContentType)
		for name, value := range r.Headers.All() {
			row("header", "%s: %s", name, value)
		}
		row("body", "%s", formatBody(r))
	}
	return b.String()
}

func formatReason(reason string) string {
	if reason == "" {
		return ""
	}
	return "(" + printable(reason) + ")"
}

func formatRequest(j client.Job) string {
	target := j.URL
	if j.PoolID != "" {
		if target != "" {
			target += " at "
		}
		target += "pool " + j.PoolID
		if j.Progress.Backend != "" {
			target += " (" + j.Progress.Backend + ")"
		}
	}
	return printable(j.Method + " " + target)
}

func formatWaiting(w *client.Waiting, reason string) string {
	text := "for " + printable(cmp.Or(reason, w.For))
	if w.DownSince != 0 {
		text += fmt.Sprintf(" (since %s; jobs begin to fail at %s)", formatDate(w.DownSince), formatDate(w.HeldUntil))
	}
	if w.LastError != "" {
		text += ", last error: " + printable(w.LastError)
	}
	if w.WaitsFor != "" {
		text += ", behind job " + printable(w.WaitsFor)
	}
	const maxPosition = 1000 // stands for every later position too
	if w.Position == maxPosition {
		text += fmt.Sprintf(", %d or later in its queue", w.Position)
	} else if w.Position > 0 {
		text += fmt.Sprintf(", %d in its queue", w.Position)
	}
	if w.ETAMS > 0 {
		text += ", its turn is in about " + formatEstimate(w.ETAMS)
	}
	return text
}

func formatWebhook(j client.Job) string {
	if j.WebhookURL == "" {
		return string(job.WebhookNone)
	}
	w := j.Webhook
	text := fmt.Sprintf("%s, to %s", w.State, printable(j.WebhookURL))
	if w.Attempts > 0 {
		text += ", " + plural(w.Attempts, "attempt")
	}
	if w.LastStatus != 0 {
		text += fmt.Sprintf(", last status %d", w.LastStatus)
	}
	if w.LastLocation != "" {
		text += ", redirected to " + printable(w.LastLocation)
	}
	if w.LastError != "" {
		text += fmt.Sprintf(", last error %s", w.LastError)
	}
	return text
}

func formatAttempt(a client.Attempt) string {
	text := fmt.Sprintf("%d at %s, ", a.Number, formatDate(a.StartedAt))
	if a.Error != "" {
		text += string(a.Error)
	} else {
		text += fmt.Sprintf("status %d", a.ResponseStatus)
	}
	text += fmt.Sprintf(" after %d ms", a.DurationMS)
	if a.Late {
		text += ", too late to count"
	}
	if a.RetryWaitMS > 0 {
		text += fmt.Sprintf(", then a wait of %s", time.Duration(a.RetryWaitMS)*time.Millisecond)
	}
	return text
}

func formatBody(r *client.Result) string {
	if r.BodyTruncated && r.Body == "" {
		return "not kept by the node"
	}
	text := excerpt(r.Body, r.BodyEncoding)
	if r.DecodedBody != "" {
		text = excerpt(r.DecodedBody, "") + " (decompressed)"
	}
	if r.BodyTruncated {
		text += " (truncated by the node)"
	}
	return text
}

// formatDate formats Unix milliseconds as a local date and time.
func formatDate(ms int64) string { return time.UnixMilli(ms).Format("2006-01-02 15:04:05.000") }

func (*getCommand) examples() string {
	return `Examples:
  aquifer job get ID
  aquifer job get ID --json | jq .attempts
  aquifer job get ID --body > answer.json
  aquifer job get ID --json | jq -r .result.decoded_body    the text of a compressed body

The exit code is 4 if the job has expired, was deleted or never existed.
`
}
