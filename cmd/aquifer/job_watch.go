package main

import (
	"context"
	"encoding/json/jsontext"
	"fmt"
	"io"
	"iter"
	"time"

	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/events"
)

// fromStart is the Last-Event-ID that makes the node replay all of a job's events instead of only the latest.
const fromStart = "0"

// watchCommand prints a job's events.
type watchCommand struct {
	ID   nonEmpty `arg:"" name:"id" help:"Id of the job."`
	JSON bool     `name:"json" help:"Print each event as a line of JSON."`
	nodeFlags
}

func (c *watchCommand) Run(p *process, node *client.Client) error {
	return follow(p.stdout, node.Observe(context.Background(), string(c.ID), fromStart), c.JSON, c.nodeFlags)
}

// follow prints events as they arrive. It returns an error if the job fails or the stream ends before the job does.
func follow(w io.Writer, stream iter.Seq2[client.Event, error], asJSON bool, target nodeFlags) error {
	var end string
	for e, err := range stream {
		if err != nil {
			return target.explain(err)
		}
		if err := printEvent(w, e, asJSON); err != nil {
			return err
		}
		if e.Terminal() {
			end = e.Name
		}
	}
	switch end {
	case events.NameCompleted:
		return nil
	case events.NameFailed:
		return &exitError{code: exitJobFailed}
	default:
		return fmt.Errorf("the stream of the node at %s ended before the job did", target.shown())
	}
}

func printEvent(w io.Writer, e client.Event, asJSON bool) error {
	if asJSON {
		return printJSON(w, struct {
			ID    string         `json:"id"`
			Event string         `json:"event"`
			Data  jsontext.Value `json:"data"`
		}{e.ID, e.Name, e.Data})
	}
	data, _, err := e.Decode() // for an unknown event, only the name is printed
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(w, "%s  %-11s  %s\n", time.Now().Format("15:04:05.000"), printable(e.Name),
		printable(describeEvent(data)))
	return err
}

// describeEvent returns a one-line description of an event's data.
func describeEvent(data any) string {
	switch d := data.(type) {
	case events.QueuedData:
		return "accepted, waits its turn"
	case events.PositionData:
		return describePosition(d)
	case events.DispatchingData:
		return fmt.Sprintf("attempt %d", d.Attempt)
	case events.RetryingData:
		return fmt.Sprintf("attempt %d failed: %s; the next is due at %s", d.Attempt, d.Reason, formatClock(d.RetryAt))
	case events.CompletedData:
		return fmt.Sprintf("status %d, %s", d.ResponseStatus, excerpt(d.Body, d.BodyEncoding))
	case events.FailedData:
		return describeFailure(d)
	case events.GapData:
		return fmt.Sprintf("events are missing here: %s", d.Reason)
	case events.ReroutedData:
		return "to region " + d.Region
	case events.ProxyFallbackData:
		return "joins the queue: " + d.Reason
	default:
		return ""
	}
}

func describePosition(d events.PositionData) string {
	text := fmt.Sprintf("%d in its queue", d.Position)
	if d.ETAMS != nil {
		text += ", its turn is in about " + formatEstimate(*d.ETAMS)
	}
	return text
}

func describeFailure(d events.FailedData) string {
	text := d.Reason
	if d.Attempts > 0 {
		text += fmt.Sprintf(", after %s", plural(d.Attempts, "attempt"))
	}
	if d.ResponseStatus != 0 {
		text += fmt.Sprintf("; status %d, %s", d.ResponseStatus, excerpt(d.Body, d.BodyEncoding))
	}
	return text
}

func (*watchCommand) examples() string {
	return `Examples:
  aquifer job watch 019a0c6f3b2e5d1c4a7f00112233aabb
  aquifer job watch ID --json | jq .event

Each event is printed with the local time of its arrival. A broken stream resumes where it stopped.
For a job that has already finished, the events are replayed from the start.

The exit code is 0 if the job completed, whatever its status was, 3 if it failed, and 4 if there is no
such job. The job's webhook is still delivered.

Try next: aquifer job get ID for the whole result
`
}
