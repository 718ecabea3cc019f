package batches

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/aquifer-fleet/aquifer/internal/wire/batchwire"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/intake"
	"github.com/aquifer-fleet/aquifer/node/internal/routes"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// submitWorkers is how many lines are submitted at once, so that they share syncs and round trips to Valkey.
const submitWorkers = 16

// submitBytes ends a step of submissions, so that large lines are in memory one at a time.
const submitBytes = 4 << 20

// submitted is the outcome of submitting a line.
type submitted uint8

const (
	lineMissing submitted = iota // it still needs a job
	lineStarted                  // it has a new job, whose end this node reports
	lineExists                   // it had a job already, which may have ended or be on another node
	lineRefused                  // it must not or cannot run, and has got a failed job
)

// submitMissing submits the next lines that need a job.
func (d *driver) submitMissing(ctx context.Context) error {
	d.missing = slices.DeleteFunc(d.missing, func(n int) bool { return !d.Open.has(n) })
	lines := d.missing[:min(len(d.missing), openStep)]
	if len(lines) == 0 {
		return nil
	}
	if d.input == nil || d.input.next > lines[0] {
		d.input = d.service.readInput(ctx, &d.header)
	}
	outcomes := make([]submitted, len(lines))
	group, failed := errgroup.WithContext(ctx)
	group.SetLimit(submitWorkers)
	var readErr error
	for i, size := 0, 0; i < len(lines) && failed.Err() == nil; i++ {
		var line batchwire.Line
		if line, readErr = d.input.line(lines[i]); readErr != nil {
			d.input = nil
			break
		}
		group.Go(func() (err error) {
			outcomes[i], err = d.submit(context.WithoutCancel(ctx), lines[i], line)
			return err
		})
		if size += len(line.Body); size >= submitBytes {
			break
		}
	}
	err := cmp.Or(group.Wait(), readErr)
	var left []int
	for i, n := range lines {
		switch outcomes[i] {
		case lineMissing:
			left = append(left, n)
		case lineExists, lineRefused:
			d.unseen = append(d.unseen, n)
		case lineStarted: // this node reports its end
		}
	}
	d.missing = append(left, d.missing[len(lines):]...)
	if readErr != nil && d.stopped() {
		return d.refuseAll(ctx, d.missing)
	}
	return err
}

// request returns the request of a line, without its target and body.
func (h *header) request(n int, customID string) *job.Request {
	key := h.lineKey(n)
	return &job.Request{
		UserID: key.UserID, KeyName: key.Name, Method: http.MethodPost, Route: h.Owner.Route, Priority: job.PriorityLow,
		ExecuteBefore: h.Deadline, MaxRetries: job.DefaultMaxRetries, DefaultRetries: true, TimeoutMS: job.UnsetTimeout,
		BatchLine: &job.BatchLine{Batch: h.ID, Number: n, CustomID: customID, KeepUntil: h.resultsUntil().UnixMilli()},
	}
}

// submit gives a line a job. It returns lineMissing with any error.
func (d *driver) submit(ctx context.Context, n int, line batchwire.Line) (submitted, error) {
	q := d.request(n, line.CustomID)
	if d.stopped() {
		return d.refuse(ctx, q, d.unsent(n, line).state.Reason)
	}
	to := &d.destination
	q.URL, q.PoolID, q.Headers, q.Body = to.url, to.pool, to.headers, line.Body
	got, err := d.service.Routes.Do(ctx, to.route, routes.Client{}, intake.Submission{Request: q})
	switch e, _ := errors.AsType[*fault.Error](err); {
	case got.Duplicate: // even with an error, because a duplicate differs if the route has changed
		return lineExists, nil
	case err == nil:
		return lineStarted, nil
	case e != nil && slices.Contains([]fault.Kind{fault.Invalid, fault.TooLarge, fault.NotFound, fault.Mismatch}, e.Kind):
		return d.refuse(ctx, d.request(n, line.CustomID), reasonRefused+e.Detail)
	}
	return lineMissing, err
}

// refuse stores a failed job for a line.
func (d *driver) refuse(ctx context.Context, q *job.Request, reason string) (submitted, error) {
	now := time.Now()
	id, err := d.service.IDs.New(now)
	if err != nil {
		return lineMissing, err
	}
	q.URL = unsentURL
	j := &job.Job{ID: id, Request: *q, CreatedAt: now.UnixMilli(), Deadline: d.Deadline}
	state, _ := job.State{}.Finish(j.WithRetention(job.End{Status: job.Failed, At: j.CreatedAt, Reason: reason}))
	state.ExpiresAt = max(state.ExpiresAt, now.Add(time.Hour).UnixMilli()) // long enough to be counted
	if err := d.service.Records.put(ctx, store.Handed{Job: j, State: state}); err != nil {
		return lineMissing, err
	}
	return lineRefused, nil
}

// refuseAll fails lines whose input cannot be read, so that a batch that has stopped can end.
func (d *driver) refuseAll(ctx context.Context, lines []int) error {
	for _, n := range lines {
		if _, err := d.refuse(ctx, d.request(n, ""), d.unsent(n, batchwire.Line{}).state.Reason); err != nil {
			return err
		}
	}
	d.unseen, d.missing = append(d.unseen, lines...), nil
	return nil
}
