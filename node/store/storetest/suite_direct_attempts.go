package storetest

import "github.com/aquifer-fleet/aquifer/node/job"

// begunDirect checks that a job's state shows a direct first attempt, while it is open and afterwards.
func begunDirect(h *harness) {
	w := h.addBegun(func(j *job.Job) { j.Direct = true })
	h.equal(h.get(w.ID).State, w.state)
	h.finish(w)
	h.equal(h.get(w.ID).State.Direct, true)
}

// recordInterrupted checks that recording an interrupted direct attempt closes it and keeps the job's queue position.
func recordInterrupted(h *harness) {
	w := h.add()
	behind := h.add()
	w.state.Direct = true
	h.begin(w)
	h.reopen()
	open, err := h.s.Interrupted(h.ctx)
	h.ok(err)
	h.equal(len(open), 1)

	next := h.get(w.ID).State.Interrupt(job.Attempt{Number: 1, StartedAt: open[0].StartedAt})
	h.ok(h.s.Record(h.ctx, w.ID, next))
	h.equal(h.get(w.ID).State.Attempts, next.Attempts)
	h.equal(h.get(w.ID).State.Direct, true)
	h.equal(h.lane(job.Calls, w.Lane()), []job.ID{w.ID, behind.ID})
	open, err = h.s.Interrupted(h.ctx)
	h.ok(err)
	h.equal(len(open), 0)

	w.state = next
	h.reopen()
	h.equal(h.get(w.ID).State.Crashes, 1)
	h.begin(w)
	h.finish(w)
	h.begin(behind)
	h.finish(behind)
}

// ledgerVoid checks that a DirectOnly job gets a ledger entry only if it completes.
func ledgerVoid(h *harness) {
	only := func(j *job.Job) { j.DirectOnly = true }
	w := h.add(only)
	f := w.completion()
	f.Next.Status = job.Failed
	_, err := h.s.Finish(h.ctx, f)
	h.ok(err)
	w.state = f.Next
	done := h.settled(only, key("done"))
	h.batch(10, done)
	h.equal(h.s.Ledgered(), uint64(1))
}
