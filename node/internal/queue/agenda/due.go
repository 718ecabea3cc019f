package agenda

import (
	"cmp"
	"context"
	"errors"

	"golang.org/x/sync/errgroup"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// processAll processes due items and returns how many succeeded and how many failed. The rest cannot be processed yet. Retries
// are processed before deadlines, so that two items of one job never run concurrently.
func (a *Agenda) processAll(ctx context.Context, due []store.Due) (done, failed int) {
	results := make([]result, len(due))
	for _, deadlines := range []bool{false, true} {
		var group errgroup.Group
		group.SetLimit(maxParallel)
		for _, run := range orderedRuns(due, deadlines) {
			group.Go(func() error {
				for _, i := range run {
					if ctx.Err() == nil {
						results[i] = a.process(ctx, due[i])
					}
				}
				return nil
			})
		}
		_ = group.Wait() // errors are in results
	}
	var first error
	for _, r := range results {
		switch {
		case r.err != nil:
			failed++
			first = cmp.Or(first, r.err)
		case r.done:
			done++
		}
	}
	if failed > 0 {
		a.logFailure("do", failed, first)
	}
	return done, failed
}

// orderedRuns returns the indexes of the deadlines or of the retries in due, grouped into runs that may be processed concurrently.
// The jobs of one tenant queue form one run, so that they join the queue in the store's order: by due time, and then by ID.
func orderedRuns(due []store.Due, deadlines bool) (runs [][]int) {
	runOf := make(map[job.Lane]int)
	for i, d := range due {
		if (d.Kind == store.DueDeadline) != deadlines {
			continue
		}
		if d.Kind == store.DueCall {
			if run, ok := runOf[d.Lane]; ok {
				runs[run] = append(runs[run], i)
				continue
			}
			runOf[d.Lane] = len(runs)
		}
		runs = append(runs, []int{i})
	}
	return runs
}

// result is the outcome of processing one due item. The zero value means that the item must stay due for now.
type result struct {
	done bool
	err  error
}

func (a *Agenda) process(ctx context.Context, d store.Due) result {
	if !a.TryLock(d.ID) {
		return result{}
	}
	defer a.Unlock(d.ID)
	if d.Kind == store.DueDelivery {
		return resultOf(a.requeue(ctx, a.Deliveries, d, nil))
	}
	if d.Kind == store.DueCall {
		return resultOf(a.requeue(ctx, a.Calls, d, nil))
	}
	return a.failOverdue(ctx, d)
}

// Unpark moves a parked job into its tenant queue. It returns store.ErrStale if the job is locked or no longer parked.
func (a *Agenda) Unpark(ctx context.Context, j *job.Job) error {
	if !a.TryLock(j.ID) {
		return store.ErrStale
	}
	defer a.Unlock(j.ID)
	d := store.Due{At: job.ParkedDueAt, Kind: store.DueCall, ID: j.ID, Lane: j.Lane(), Delayed: true}
	return a.requeue(ctx, a.Calls, d, &job.Snapshot{Job: j})
}

// RequeueDelivery moves a webhook delivery into its tenant queue before its retry is due. The caller must have locked the job before
// reading s.
func (a *Agenda) RequeueDelivery(ctx context.Context, s job.Snapshot) error {
	return a.requeue(ctx, a.Deliveries, store.Due{At: s.Webhook.DueAt, Kind: store.DueDelivery, ID: s.Job.ID, Lane: s.Job.WebhookLane()}, nil)
}

// requeue moves a job or webhook delivery that is due into its tenant queue. held saves the worker a read, and may be nil.
func (a *Agenda) requeue(ctx context.Context, line Line, d store.Due, held *job.Snapshot) error {
	reserve, delayed := line.Resume, d.Delayed && a.Delayed != nil
	if delayed {
		reserve = a.Reserve
	}
	place := reserve(d.Lane, d.ID)
	var e job.Entry
	err := store.Certain(ctx, a.Store, d.ID,
		func(ctx context.Context) (err error) {
			e, err = a.Store.Requeue(ctx, d)
			return err
		},
		func(s job.Snapshot) bool {
			e = job.Entry{Lane: d.Lane, Order: s.State.Order, ID: d.ID}
			if d.Kind == store.DueDelivery {
				e.Order = s.Webhook.Order
			}
			return e.Order != 0
		})
	if err != nil {
		place.Cancel()
		return err
	}
	if delayed {
		a.Delayed.Add(-1)
	}
	place.Push(e, held)
	return nil
}

// resultOf converts a store error to a result. An item is done if its job has since changed state or been deleted. An item with
// a corrupt record stays due and counts as neither done nor failed.
func resultOf(err error) result {
	if err == nil {
		return result{done: true}
	}
	return result{done: store.MovedOn(err) && !errors.Is(err, store.ErrCorrupt), err: ignoreStale(err)}
}

// ignoreStale returns nil for the errors that store.MovedOn accepts, such as a job that has since changed state.
func ignoreStale(err error) error {
	if store.MovedOn(err) {
		return nil
	}
	return err
}
