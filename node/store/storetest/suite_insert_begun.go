package storetest

import (
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// begunTests cover jobs that start without queueing, and Join.
func begunTests() map[string]func(*harness) {
	return map[string]func(*harness){
		"InsertBegun/job finishes":              begunEnds,
		"InsertBegun/job is retried":            begunRetries,
		"InsertBegun/direct attempt":            begunDirect,
		"InsertBegun/key is taken":              begunTaken,
		"InsertBegun/interrupted":               begunInterrupted,
		"InsertBegun/Record closes the attempt": begunRecorded,
		"Join/queues a job from InsertBegun":    joinWaits,
		"Join/restores a queued job":            joinAgain,
		"Join/stale":                            joinStale,
	}
}

// insert calls InsertBegun with the start time at if begun is set, and Insert otherwise.
func (h *harness) insert(j *job.Job, at time.Time, begun bool) (store.Inserted, error) {
	if begun {
		return h.s.InsertBegun(h.ctx, j, at, store.Default)
	}
	return h.s.Insert(h.ctx, j, store.Default)
}

// addBegun inserts a new job whose first attempt has begun.
func (h *harness) addBegun(edit ...func(*job.Job)) *work {
	h.t.Helper()
	j := h.job(edit...)
	got, err := h.insert(j, time.Now(), true)
	h.ok(err)
	h.ids = append(h.ids, j.ID)
	w := &work{Job: j, entry: got.Entry, state: j.Begun()}
	w.state.Order = got.Entry.Order
	return w
}

func begunEnds(h *harness) {
	w := h.addBegun(deadline(time.Now().Add(time.Minute)))
	if w.entry.Order == 0 || w.entry.ID != w.ID || w.entry.Lane != w.Lane() {
		h.t.Fatalf("entry %+v of job %s", w.entry, w.ID)
	}
	h.equal(h.get(w.ID), job.Snapshot{Job: w.Job, State: w.state})
	holder, err := h.s.Find(h.ctx, w.Request.Key().Hash())
	h.ok(err)
	h.equal(holder.ID, w.ID)
	h.equal(h.lane(job.Calls, w.Lane()), []job.ID(nil))
	h.is(h.s.Begin(h.ctx, w.entry, job.State{Tried: 2}, time.Now()), store.ErrStale)
	list, _ := h.due(time.Now().Add(time.Hour), 10)
	h.equal(len(list), 0)

	h.finish(w)
	h.settle(w.ID)
	h.equal(h.get(w.ID), job.Snapshot{Job: w.Job, State: w.state, Webhook: delivered()})
	h.reopen()
	h.equal(h.lane(job.Calls, w.Lane()), []job.ID(nil))
	list, _ = h.due(time.Now().Add(time.Hour), 10)
	h.equal(len(list), 0)
}

func begunRetries(h *harness) {
	w := h.addBegun(deadline(time.Now().Add(time.Minute)))
	h.retry(w, time.Second)
	list, _ := h.due(time.Now().Add(time.Hour), 10)
	h.equal(list, []store.Due{w.due, {At: w.Deadline, Kind: store.DueDeadline, ID: w.ID, Lane: w.Lane()}})
	h.requeue(w)
	h.equal(h.lane(job.Calls, w.Lane()), []job.ID{w.ID})
	h.begin(w)
	h.finish(w)
	list, _ = h.due(time.Now().Add(time.Hour), 10)
	h.equal(len(list), 0)
}

func begunTaken(h *harness) {
	first := h.addBegun(key("k"))
	second := h.job(key("k"))
	got, err := h.s.InsertBegun(h.ctx, second, time.Now(), store.Default)
	h.ok(err)
	h.equal(got.Entry, job.Entry{})
	h.equal(got.Holder.ID, first.ID)
	h.gone(second.ID)
}

// begunInterrupted checks that recording an interrupted first attempt queues the job in its original position.
func begunInterrupted(h *harness) {
	started := time.Now()
	before, w, behind := h.add(), h.addBegun(deadline(started.Add(time.Minute))), h.add()
	for range 2 { // the second pass simulates another immediate crash
		h.reopen()
		list, err := h.s.Interrupted(h.ctx)
		h.ok(err)
		h.equal(list, []store.Interrupted{{Entry: w.entry, Attempt: 1, StartedAt: started.UnixMilli()}})
		h.equal(h.lane(job.Calls, w.Lane()), []job.ID{before.ID, behind.ID})
	}
	w.state = w.state.Interrupt(job.Attempt{Number: 1, StartedAt: started.UnixMilli()})
	h.ok(h.s.Record(h.ctx, w.ID, w.state))
	h.equal(h.lane(job.Calls, w.Lane()), []job.ID{before.ID, w.ID, behind.ID})
	list, _ := h.due(started.Add(time.Hour), 10)
	h.equal(list, []store.Due{{At: w.Deadline, Kind: store.DueDeadline, ID: w.ID, Lane: w.Lane()}})
	h.begin(w)
	h.finish(w)
	h.equal(h.lane(job.Calls, w.Lane()), []job.ID{before.ID, behind.ID})
}

func begunRecorded(h *harness) {
	w := h.addBegun()
	w.state = w.state.Interrupt(job.Attempt{Number: 1})
	h.ok(h.s.Record(h.ctx, w.ID, w.state))
	h.equal(h.lane(job.Calls, w.Lane()), []job.ID{w.ID})
	h.begin(w)
	h.finish(w)
}

func joinWaits(h *harness) {
	before, w, behind := h.add(), h.addBegun(deadline(time.Now().Add(time.Minute))), h.add()
	h.ok(h.s.Join(h.ctx, w.ID))
	w.state = job.State{Order: w.entry.Order}
	h.equal(h.get(w.ID), job.Snapshot{Job: w.Job, State: w.state})
	h.equal(h.lane(job.Calls, w.Lane()), []job.ID{before.ID, w.ID, behind.ID})
	list, _ := h.due(time.Now().Add(time.Hour), 10)
	h.equal(list, []store.Due{{At: w.Deadline, Kind: store.DueDeadline, ID: w.ID, Lane: w.Lane()}})
	h.reopen()
	h.begin(w)
	h.finish(w)
	h.equal(h.lane(job.Calls, w.Lane()), []job.ID{before.ID, behind.ID})
}

// joinAgain checks that Join leaves no trace of the first or a later attempt, even across a restart.
func joinAgain(h *harness) {
	w, behind := h.add(deadline(time.Now().Add(time.Hour/2))), h.add()
	for range 2 {
		before := h.get(w.ID)
		for range 2 {
			state := w.state
			h.begin(w)
			h.ok(h.s.Join(h.ctx, w.ID))
			w.state = state
			h.equal(h.get(w.ID), before)
		}
		h.equal(h.lane(job.Calls, w.Lane())[0], w.ID)
		list, _ := h.due(time.Now().Add(time.Hour/2), 10)
		h.equal(list, []store.Due{{At: w.Deadline, Kind: store.DueDeadline, ID: w.ID, Lane: w.Lane()}})
		h.reopen()
		open, err := h.s.Interrupted(h.ctx)
		h.ok(err)
		h.equal(len(open), 0)
		h.equal(h.get(w.ID), before)
		h.finish(behind)
		h.begin(w)
		h.retry(w, time.Minute)
		h.requeue(w)
		behind = h.add()
	}
	h.begin(w)
	h.finish(w)
}

func joinStale(h *harness) {
	h.is(h.s.Join(h.ctx, job.ID{1}), store.ErrStale)
	waiting := h.add()
	h.is(h.s.Join(h.ctx, waiting.ID), store.ErrStale)
	w := h.addBegun()
	h.retry(w, time.Minute)
	h.is(h.s.Join(h.ctx, w.ID), store.ErrStale)
	h.finish(w)
	h.is(h.s.Join(h.ctx, w.ID), store.ErrStale)
}
