package storetest

import (
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// orderTests cover store.Orderer. They do nothing for a store without that optional interface.
func orderTests() map[string]func(*harness) {
	tests := map[string]func(*harness){
		"Ordered/sorts one user's key":        orderedSorts,
		"Ordered/keeps a job until it ends":   orderedUntilEnd,
		"Ordered/follows a handoff":           orderedHandoff,
		"Reschedule/delays only a parked job": rescheduleParked,
	}
	for name, test := range tests {
		tests[name] = func(h *harness) {
			if h.orderer() != nil {
				test(h)
			}
		}
	}
	return tests
}

func (h *harness) orderer() store.Orderer {
	o, _ := h.s.(store.Orderer)
	return o
}

func orderSeq(seq uint64) func(*job.Job) {
	return func(j *job.Job) { j.Request.OrderKey, j.OrderSeq, j.Request.ExecuteAfter = "repo", seq, j.CreatedAt }
}

// park inserts a parked job.
func (h *harness) park(seq uint64) *work {
	w := h.delayed()
	orderSeq(seq)(w.Job)
	w.state.DueAt, w.due.At = job.ParkedDueAt, job.ParkedDueAt
	h.insertDelayed(w.Job, job.ParkedDueAt)
	return w
}

// wantOrdered checks the whole index.
func (h *harness) wantOrdered(jobs ...*work) {
	h.t.Helper()
	var got, want []store.OrderEntry
	for e, err := range h.orderer().AllOrdered(h.ctx) {
		h.ok(err)
		got = append(got, e)
	}
	for _, w := range jobs {
		want = append(want, store.OrderEntryOf(w.Job))
	}
	h.equal(got, want)
}

func orderedSorts(h *harness) {
	h.add()
	h.wantOrdered()
	last, second, tied, first := h.park(1<<60), h.park(256), h.park(256), h.add(orderSeq(1))
	h.insertDelayed(h.job(orderSeq(2), key(first.Request.KeyName)), job.ParkedDueAt) // a duplicate
	h.reopen()
	h.wantOrdered(first, second, tied, last)
	h.add(orderSeq(256), user("other"))
	got, err := h.orderer().Ordered(h.ctx, first.Request.OrderHash(), 256, 2)
	h.ok(err)
	h.equal(got, []store.OrderEntry{store.OrderEntryOf(second.Job), store.OrderEntryOf(tied.Job)})
}

func orderedUntilEnd(h *harness) {
	first, second := h.park(1), h.park(2)
	h.requeue(first)
	h.begin(first)
	h.retry(first, time.Second)
	h.is(h.orderer().DropOrdered(h.ctx, store.OrderEntryOf(first.Job)), store.ErrStale)
	h.wantOrdered(first, second)
	h.finish(second)
	h.wantOrdered(first)
	h.finish(first)
	h.wantOrdered()
	h.ok(h.orderer().DropOrdered(h.ctx, store.OrderEntryOf(first.Job)))
}

func orderedHandoff(h *harness) {
	w := h.park(1)
	offered, err := h.s.Offer(h.ctx, "peer", []store.Handed{store.NewHanded(h.get(w.ID), nil)})
	h.ok(err)
	h.wantOrdered(w)
	h.ok(h.s.Forget(h.ctx, "peer", offered))
	h.wantOrdered()
	_, err = h.s.Adopt(h.ctx, []store.Handed{store.NewHanded(offered[0].Snapshot(), nil)})
	h.ok(err)
	h.wantOrdered(w)
	h.wantPending(w.due)
}

func rescheduleParked(h *harness) {
	w := h.park(1)
	w.due.At = time.Now().Add(time.Minute).UnixMilli()
	h.ok(h.orderer().Reschedule(h.ctx, w.ID, w.due.At))
	h.is(h.orderer().Reschedule(h.ctx, w.ID, w.due.At+1), store.ErrStale)
	h.wantPending(w.due)
	h.wantOrdered(w)
	h.requeue(w)
}
