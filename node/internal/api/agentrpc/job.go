package agentrpc

import (
	"context"
	"encoding/json/v2"
	"fmt"
	"strings"

	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/events"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// MaxEventBytes is the usual limit of the result that Wait takes from a stream. The SDKs' clients drop the connection at messages
// of 10 to 16 MiB, and a message may hold the result twice, with escapes.
const MaxEventBytes = 1 << 20

// ParseJob checks the syntax of a submission. Unlike POST /jobs, ParseJob rejects unknown fields: a model that has made up a
// field corrects its call after an error, but not after a warning.
func ParseJob(submission []byte) (*job.Draft, error) {
	draft, err := job.Parse(submission, job.Hints{})
	if err != nil {
		return nil, err
	}
	if unknown := draft.UnknownFields(); len(unknown) > 0 {
		return nil, fault.New(fault.Invalid, "a field must be one of %s, got %.64q", strings.Join(job.FieldNames(), ", "), unknown[0])
	}
	return draft, nil
}

// Outcome is the status of a job and, once the job has finished, its result. The fields are named as in the final events.
type Outcome struct {
	JobID           string              `json:"job_id"`
	Status          job.Status          `json:"status"`
	Reason          string              `json:"reason,omitzero"`
	ResponseStatus  int                 `json:"response_status,omitzero"`
	ResponseHeaders job.ResponseHeaders `json:"response_headers,omitzero"`
	Body            *string             `json:"body,omitzero"`
	BodyEncoding    string              `json:"body_encoding,omitzero"`
	BodyTruncated   bool                `json:"body_truncated,omitzero"`
	// TargetDown says why an unfinished job waits, if its target is down.
	TargetDown string `json:"target_down,omitzero"`
}

// OutcomeOf returns the outcome of a stored job.
func OutcomeOf(j client.Job) Outcome {
	o := Outcome{JobID: j.JobID, Status: j.Status, Reason: j.Reason}
	o.TargetDown, _ = describeOutage(&j)
	if r := j.Result; r != nil {
		o.ResponseStatus, o.ResponseHeaders = r.ResponseStatus, r.Headers
		o.Body, o.BodyEncoding, o.BodyTruncated = &r.Body, r.BodyEncoding, r.BodyTruncated
	}
	return o
}

// Get returns a job. If it exceeds maxBytes with its whole result, it has only the result's start.
func Get(ctx context.Context, c *client.Client, id string, maxBytes int) (client.Job, error) {
	j, err := c.Peek(ctx, id)
	if err != nil || j.Result == nil || !j.Result.BodyTruncated {
		return j, err
	}
	limited := *c
	limited.MaxBytes = maxBytes
	if whole, err := limited.Get(ctx, id); err == nil {
		return whole, nil
	}
	return j, nil
}

// Wait follows a job until the job finishes or ctx ends. Wait calls progress with the data of every earlier event, which is
// a struct of package events.
//
// The node skips the webhook of a job whose result Wait has read from the stream. Wait stops reading a result that exceeds
// maxBytes and returns its start instead, so the webhook still delivers the whole body.
func Wait(ctx context.Context, c *client.Client, id string, maxBytes int, progress func(data any)) (Outcome, error) {
	limited := *c
	limited.MaxBytes = maxBytes
	var outcome Outcome
	for event, err := range limited.Watch(ctx, id, "") {
		if err != nil {
			return storedOutcome(ctx, c, id, err)
		}
		if !event.Terminal() {
			if data, known, err := event.Decode(); known && err == nil {
				progress(data)
			}
			continue
		}
		if err := json.Unmarshal(event.Data, &outcome); err != nil {
			return Outcome{}, fmt.Errorf("decode event %s: %w", event.Name, err)
		}
		if outcome.Status = job.Failed; event.Name == events.NameCompleted {
			outcome.Status = job.Completed
		}
	}
	return outcome, nil
}

// storedOutcome returns the outcome of a job whose stream has failed with streamErr. If the job is not known to have
// finished, storedOutcome returns streamErr.
func storedOutcome(ctx context.Context, c *client.Client, id string, streamErr error) (Outcome, error) {
	if ctx.Err() == nil {
		if j, err := c.Peek(ctx, id); err == nil && j.Status.Ended() {
			return OutcomeOf(j), nil
		}
	}
	return Outcome{}, streamErr
}
