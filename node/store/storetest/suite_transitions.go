package storetest

import (
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

func transitionTests() map[string]func(*harness) {
	return map[string]func(*harness){
		"Transitions/full lifecycle":         fullLifecycle,
		"Begin/stale":                        beginStale,
		"Retry/stale":                        retryStale,
		"Finish/stale":                       finishStale,
		"Finish/while it waits":              finishWaiting,
		"Finish/while it waits for retry":    finishDue,
		"Finish/uses the stored position":    finishMoved,
		"Finish/without a webhook":           finishWithoutWebhook,
		"Record/late response":               recordLate,
		"Record/interrupted":                 recordInterrupted,
		"Record/stale":                       recordStale,
		"Transitions/states only go forward": onlyForward,
		"Get/never goes back":                readForward,
	}
}

func fullLifecycle(h *harness) {
	w := h.add()
	h.begin(w)
	got := h.get(w.ID)
	h.equal(got.State.Tried, 1)
	h.equal(got.State.Order, w.entry.Order)
	h.equal(h.lane(job.Calls, w.Lane()), []job.ID{w.ID})

	h.retry(w, time.Minute)
	h.equal(h.get(w.ID).State, w.state)
	h.equal(h.lane(job.Calls, w.Lane()), []job.ID(nil))

	before := w.entry.Order
	h.requeue(w)
	if w.entry.Order <= before {
		h.t.Fatalf("order %d after requeue, was %d", w.entry.Order, before)
	}
	h.equal(h.get(w.ID).State, w.state)

	h.begin(w)
	e := h.finish(w)
	h.equal(h.lane(job.Calls, w.Lane()), []job.ID(nil))
	h.equal(h.lane(job.Deliveries, w.WebhookLane()), []job.ID{w.ID})
	h.equal(h.get(w.ID), job.Snapshot{
		Job: w.Job, State: w.state, Webhook: job.Webhook{State: job.WebhookPending, Order: e.Order},
	})
	h.equal(len(w.state.Attempts), 1)
	h.settle(w.ID)
	h.equal(h.get(w.ID), job.Snapshot{Job: w.Job, State: w.state, Webhook: delivered()})
}

func finishWithoutWebhook(h *harness) {
	w, e := h.done(func(j *job.Job) { j.Request.WebhookURL = "" })
	h.equal(e, job.Entry{})
	h.reopen()
	h.equal(h.get(w.ID), job.Snapshot{Job: w.Job, State: w.state})
	for id, err := range h.s.Left(h.ctx) {
		h.t.Fatalf("job %s is left unfinished (%v)", id, err)
	}
	_, err := h.s.Owe(h.ctx, w.ID)
	h.is(err, store.ErrStale)

	time.Sleep(time.Until(time.UnixMilli(w.state.ExpiresAt)))
	h.gone(w.ID)
	removed, err := h.s.Expire(h.ctx, time.Now(), 10)
	h.ok(err)
	h.equal(removed, 1)
}

// readForward reads jobs while they finish. A reader must never see the attempt count go backwards.
func readForward(h *harness) {
	for range 100 {
		w := h.add()
		h.begin(w)
		var readers sync.WaitGroup
		for range 4 {
			readers.Go(func() {
				for ended := false; !ended; {
					got, err := h.s.Get(h.ctx, w.ID)
					if err != nil || got.State.Tried != 1 {
						h.t.Errorf("a job that is in its first attempt was read with %d of them, error %v", got.State.Tried, err)
						return
					}
					ended = got.State.Phase().Ended()
				}
			})
		}
		h.finish(w)
		readers.Wait()
	}
}

func beginStale(h *harness) {
	w := h.add()
	elsewhere := w.entry
	elsewhere.Order++
	h.is(h.s.Begin(h.ctx, elsewhere, job.State{Tried: 1}, time.Now()), store.ErrStale)
	h.begin(w)
	h.is(h.s.Begin(h.ctx, w.entry, job.State{Tried: 2}, time.Now()), store.ErrStale)
	h.retry(w, time.Hour)
	h.is(h.s.Begin(h.ctx, w.entry, job.State{Tried: 2}, time.Now()), store.ErrStale)
	h.requeue(w)
	h.begin(w)
	h.finish(w)
	h.is(h.s.Begin(h.ctx, w.entry, job.State{Tried: 3}, time.Now()), store.ErrStale)
}

func retryStale(h *harness) {
	w := h.add()
	h.is(h.s.Retry(h.ctx, w.entry, job.State{Tried: 0, DueAt: 1}), store.ErrStale)
	h.is(h.s.Retry(h.ctx, w.entry, job.State{Tried: 1, DueAt: 1}), store.ErrStale)
	h.begin(w)
	h.is(h.s.Retry(h.ctx, w.entry, job.State{Tried: 2, DueAt: 1}), store.ErrStale)
	h.is(h.s.Retry(h.ctx, w.entry, job.State{Tried: 0, DueAt: 1}), store.ErrStale)
	h.retry(w, time.Hour)
	h.is(h.s.Retry(h.ctx, w.entry, w.state), store.ErrStale)
	h.equal(h.get(w.ID).State, w.state)
}

func finishStale(h *harness) {
	_, err := h.s.Finish(h.ctx, (&work{Job: h.job()}).completion())
	h.is(err, store.ErrNotFound)

	w := h.add()
	h.begin(w)
	other := *w
	other.state.Tried = 2
	_, err = h.s.Finish(h.ctx, other.completion())
	h.is(err, store.ErrStale)
	other.state.Tried = 0
	_, err = h.s.Finish(h.ctx, other.completion())
	h.is(err, store.ErrStale)
	f := w.completion()
	h.finish(w)
	_, err = h.s.Finish(h.ctx, f)
	h.is(err, store.ErrStale)
	h.settle(w.ID)
	_, err = h.s.Finish(h.ctx, f)
	h.is(err, store.ErrStale)
}

func finishWaiting(h *harness) {
	w := h.add()
	h.finish(w)
	h.equal(h.lane(job.Calls, w.Lane()), []job.ID(nil))
	h.equal(h.get(w.ID).State, w.state)
	h.is(h.s.Begin(h.ctx, w.entry, job.State{Tried: 1}, time.Now()), store.ErrStale)
}

func finishDue(h *harness) {
	w := h.add()
	h.begin(w)
	h.retry(w, time.Minute)
	h.finish(w)
	_, err := h.s.Requeue(h.ctx, w.due)
	h.is(err, store.ErrStale)
	h.equal(h.get(w.ID).State, w.state)
}

// finishMoved finishes a job that was requeued after the caller read its position.
func finishMoved(h *harness) {
	w := h.add()
	h.begin(w)
	h.retry(w, time.Minute)
	f := w.completion()
	h.requeue(w)
	_, err := h.s.Finish(h.ctx, f)
	h.ok(err)
	h.equal(h.lane(job.Calls, w.Lane()), []job.ID(nil))
}

func recordLate(h *harness) {
	late := job.Attempt{Number: 1, Status: 200}
	w := h.add()
	h.begin(w)
	h.retry(w, time.Minute)
	next := w.state
	next.Attempts = append(next.Attempts[:0:0], late)
	h.ok(h.s.Record(h.ctx, w.ID, next))
	h.equal(h.get(w.ID).State, next)
	w.state = next

	h.requeue(w)
	next = w.state
	next.Reason = "recorded while it waits"
	h.ok(h.s.Record(h.ctx, w.ID, next))
	h.equal(h.get(w.ID).State, next)
	h.equal(h.lane(job.Calls, w.Lane()), []job.ID{w.ID})

	h.begin(w)
	next = w.state
	next.Reason = "recorded while the next attempt is open"
	h.ok(h.s.Record(h.ctx, w.ID, next))
	e := h.finish(w) // the attempt is still open
	next = w.state
	next.Reason = "recorded after the end"
	h.ok(h.s.Record(h.ctx, w.ID, next))
	h.equal(h.get(w.ID).State, next)
	h.equal(h.get(w.ID).Webhook.Order, e.Order)
	h.settle(w.ID)

	fresh := h.add()
	next = fresh.state
	next.Reason = "recorded before any attempt"
	h.ok(h.s.Record(h.ctx, fresh.ID, next))
	h.equal(h.get(fresh.ID).State, next)
}

func recordStale(h *harness) {
	h.is(h.s.Record(h.ctx, job.ID{1}, job.State{}), store.ErrNotFound)
	w := h.add()
	queued := w.state
	h.begin(w)
	h.is(h.s.Record(h.ctx, w.ID, queued), store.ErrStale)
	h.finish(w)
	h.is(h.s.Record(h.ctx, w.ID, queued), store.ErrStale)
	h.equal(h.get(w.ID).State, w.state)
}

func onlyForward(h *harness) {
	w := h.add()
	h.begin(w)
	first := w.state
	h.retry(w, time.Second)
	h.requeue(w)
	h.begin(w)
	h.finish(w)
	h.is(h.s.Retry(h.ctx, w.entry, first), store.ErrStale)
	h.is(h.s.Begin(h.ctx, w.entry, first, time.Now()), store.ErrStale)
	h.is(h.s.Record(h.ctx, w.ID, first), store.ErrStale)
	h.equal(h.get(w.ID).State.Status, job.Completed)
}
