package mcp

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	sdk "github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/aquifer-fleet/aquifer/node/events"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/api/agentrpc"
)

const (
	// defaultWaitSeconds is below the 60 s after which many MCP clients abandon a call.
	defaultWaitSeconds = 50
	maxWaitSeconds     = 3600
	// maxHTTPEventBytes keeps a result within the 1 MiB that the client for Python accepts in a server-sent event. The event has
	// the result once as JSON and once as text, which escapes can double.
	maxHTTPEventBytes = 330 << 10
)

type waitArguments struct {
	JobID string `json:"job_id"`
	// TimeoutSeconds is a float, because an integer of JSON Schema may be written as 5.0.
	TimeoutSeconds float64 `json:"timeout_seconds"`
}

type waitResult struct {
	agentrpc.Outcome
	TimedOut bool `json:"timed_out,omitzero"`
}

// wait implements aquifer_wait_job.
func (s *server) wait(ctx context.Context, request *sdk.CallToolRequest) (waitResult, error) {
	args, err := arguments[waitArguments](request)
	if err != nil {
		return waitResult{}, err
	}
	seconds := cmp.Or(args.TimeoutSeconds, defaultWaitSeconds)
	switch {
	case args.JobID == "":
		return waitResult{}, errNoJobID
	case seconds < 1 || seconds > maxWaitSeconds:
		return waitResult{}, fault.New(fault.Invalid, "timeout_seconds must be between 1 and %d, got %v", maxWaitSeconds, seconds)
	}
	waitCtx, cancel := context.WithTimeout(ctx, time.Duration(seconds*float64(time.Second)))
	defer cancel()
	defer context.AfterFunc(s.stopping, cancel)()
	maxBytes := maxResultBytes(ctx)
	if httpCtx, ok := ctx.Value(requestKey{}).(context.Context); ok {
		// A wait that outlived its client would take the result from the job's webhook.
		defer context.AfterFunc(httpCtx, cancel)()
	}
	outcome, err := agentrpc.WaitUnlessDown(waitCtx, s.node, args.JobID, maxBytes, progressReporter(waitCtx, request))
	switch {
	case err == nil:
		return waitResult{Outcome: outcome, TimedOut: !outcome.Status.Ended()}, nil
	case s.stopping.Err() != nil:
		return waitResult{}, fault.New(fault.Draining, "the server is shutting down; the job is stored, so wait for it again later")
	case errors.Is(waitCtx.Err(), context.DeadlineExceeded):
		j, err := agentrpc.Get(ctx, s.node, args.JobID, maxResultBytes(ctx))
		return waitResult{Outcome: agentrpc.OutcomeOf(j), TimedOut: !j.Status.Ended()}, err
	default:
		return waitResult{}, err
	}
}

// maxResultBytes returns the size up to which the client of a call can take a whole result.
func maxResultBytes(ctx context.Context) int {
	if ctx.Value(requestKey{}) != nil {
		return maxHTTPEventBytes
	}
	return agentrpc.MaxEventBytes
}

// progressReporter returns a function that reports a job's events to a client that has asked for progress notifications.
func progressReporter(ctx context.Context, request *sdk.CallToolRequest) func(data any) {
	token, sent := request.Params.GetProgressToken(), 0
	return func(data any) {
		message := describe(data)
		if token == nil || message == "" {
			return
		}
		sent++ // the protocol requires progress to increase
		// A lost notification does not affect the result.
		_ = request.Session.NotifyProgress(ctx, &sdk.ProgressNotificationParams{ProgressToken: token, Progress: float64(sent), Message: message})
	}
}

// describe returns the progress message for an event, or "" for an event that is not reported.
func describe(data any) string {
	switch e := data.(type) {
	case events.QueuedData:
		return "queued"
	case events.PositionData:
		if e.ETAMS == nil {
			return fmt.Sprintf("position %d in the queue", e.Position)
		}
		return fmt.Sprintf("position %d in the queue, about %v to go", e.Position, (time.Duration(*e.ETAMS) * time.Millisecond).Round(time.Second))
	case events.DispatchingData:
		return fmt.Sprintf("attempt %d started", e.Attempt)
	case events.RetryingData:
		return fmt.Sprintf("attempt %d failed and will be retried: %s", e.Attempt, e.Reason)
	default:
		return ""
	}
}
