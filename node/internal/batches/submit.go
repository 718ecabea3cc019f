package batches

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/aquifer-fleet/aquifer/internal/batchwire"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/intake"
	"github.com/aquifer-fleet/aquifer/node/internal/routes"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// submitWorkers is how many lines are submitted at once, so that they share syncs and round trips to Valkey.
const submitWorkers = 16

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
	receipts := make([]*intake.Receipt, len(lines)) // nil for a line that still needs a job
	group, failed := errgroup.WithContext(ctx)
	group.SetLimit(submitWorkers)
	var readErr error
	for i := 0; i < len(lines) && failed.Err() == nil; i++ {
		var line batchwire.Line
		if line, readErr = d.input.line(lines[i]); readErr != nil {
			d.input = nil
			break
		}
		group.Go(func() (err error) {
			receipts[i], err = d.submit(context.WithoutCancel(ctx), lines[i], line)
			return err
		})
	}
	err := cmp.Or(group.Wait(), readErr)
	var left []int
	for i, n := range lines {
		if receipts[i] == nil {
			left = append(left, n)
		} else if receipts[i].Duplicate {
			d.unseen = append(d.unseen, n)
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

// submit gives a line a job. It returns a receipt or an error. A line that must not or cannot run gets a failed job, which the
// receipt marks as a duplicate so that the driver looks at it.
func (d *driver) submit(ctx context.Context, n int, line batchwire.Line) (*intake.Receipt, error) {
	q := d.request(n, line.CustomID)
	if d.stopped() {
		return d.refuse(ctx, q, d.unsent(n, line).state.Reason)
	}
	route, url, err := d.service.Routes.Routes().Resolve(d.Path, d.Query)
	if err != nil { // the route may return with the next reload
		return nil, err
	}
	q.URL, q.PoolID, q.Headers, q.Body = url, route.Pool, d.Headers, line.Body
	got, err := d.service.Routes.Do(ctx, route, routes.Client{}, intake.Submission{Request: q})
	switch e, _ := errors.AsType[*fault.Error](err); {
	case err == nil, got.Duplicate: // a duplicate differs if the route has changed
		return &got.Receipt, nil
	case e != nil && slices.Contains([]fault.Kind{fault.Invalid, fault.TooLarge, fault.NotFound, fault.Mismatch}, e.Kind):
		return d.refuse(ctx, d.request(n, line.CustomID), reasonRefused+e.Detail)
	}
	return nil, err
}

// refuse stores a failed job for a line.
func (d *driver) refuse(ctx context.Context, q *job.Request, reason string) (*intake.Receipt, error) {
	now := time.Now()
	id, err := d.service.IDs.New(now)
	if err != nil {
		return nil, err
	}
	q.URL = unsentURL
	j := &job.Job{ID: id, Request: *q, CreatedAt: now.UnixMilli(), Deadline: d.Deadline}
	state, _ := job.State{}.Finish(j.WithRetention(job.End{Status: job.Failed, At: j.CreatedAt, Reason: reason}))
	state.ExpiresAt = max(state.ExpiresAt, now.Add(time.Hour).UnixMilli()) // long enough to be counted
	if err := d.service.Records.put(ctx, store.Handed{Job: j, State: state}); err != nil {
		return nil, err
	}
	return &intake.Receipt{Duplicate: true}, nil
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
