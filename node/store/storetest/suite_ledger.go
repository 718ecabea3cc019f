package storetest

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// RunLedger runs the conformance tests for a store with the ledger enabled.
func RunLedger(t *testing.T, opener Opener) {
	for name, test := range map[string]func(*harness){
		"an entry for each ended job, in order": ledgerEntries,
		"a batch stays until it is flushed":     ledgerBatchStays,
		"flushed is stale":                      ledgerStale,
		"clears what was flushed":               ledgerClears,
		"flushed job with a redelivery":         ledgerRedelivery,
		"key taken by another":                  ledgerKeyTaken,
		"voided job gets no entry":              ledgerVoid,
		"expired before flushed":                ledgerExpiredFirst,
		"expired before cleared":                ledgerExpired,
		"many":                                  ledgerMany,
		"closed, and ended context":             ledgerClosed,
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := newHarness(t, t, opener)
				defer h.close()
				test(h)
				h.checkPlaces()
			})
		})
	}
	t.Run("Model", func(t *testing.T) { testLedgerModel(t, opener) })
}

// ledgerTests cover a store with the ledger disabled.
func ledgerTests() map[string]func(*harness) {
	return map[string]func(*harness){
		"Ledger/disabled by default": func(h *harness) {
			w, _ := h.done()
			h.settle(w.ID)
			h.batch(10)
			h.equal(h.s.Ledgered(), uint64(0))
			h.is(h.s.LedgerFlushed(h.ctx, 1), store.ErrStale)
			h.clear(0)
			h.get(w.ID)
		},
	}
}

// batch checks that LedgerBatch returns exactly the jobs in want.
func (h *harness) batch(limit int, want ...*work) []job.LedgerEntry {
	h.t.Helper()
	list, err := h.s.LedgerBatch(h.ctx, limit)
	h.ok(err)
	var got, ids []job.ID
	for _, e := range list {
		got = append(got, e.ID)
	}
	for _, w := range want {
		ids = append(ids, w.ID)
	}
	h.equal(got, ids)
	return list
}

// flush checks the next batch as batch does, and marks it as flushed.
func (h *harness) flush(limit int, want ...*work) {
	h.t.Helper()
	list := h.batch(limit, want...)
	h.ok(h.s.LedgerFlushed(h.ctx, list[len(list)-1].Sequence))
}

func (h *harness) clear(want int) {
	h.t.Helper()
	n, err := h.s.ClearFlushed(h.ctx)
	h.ok(err)
	h.equal(n, want)
}

// settled inserts a job, finishes it and completes its webhook delivery.
func (h *harness) settled(edit ...func(*job.Job)) *work {
	h.t.Helper()
	w, _ := h.done(edit...)
	h.settle(w.ID)
	return w
}

func ledgerEntries(h *harness) {
	h.add()
	h.batch(10)
	first := h.settled(key("k"))
	waiting := h.add(func(j *job.Job) { j.Request.Scope = job.ScopeShared })
	time.Sleep(time.Second)
	f := waiting.completion()
	f.Next.Status, f.Next.Reason = job.Failed, "execution_deadline_exceeded"
	_, err := h.s.Finish(h.ctx, f)
	h.ok(err)
	waiting.state = f.Next
	rerun := h.settled(key("k"), redriveOf(first.ID))
	h.equal(h.s.Ledgered(), uint64(3))

	list := h.batch(10, first, waiting, rerun)
	for i, w := range []*work{first, waiting, rerun} {
		h.equal(list[i], job.NewLedgerEntry(w.Job, w.state, list[i].Sequence))
		if i > 0 && list[i].Sequence <= list[i-1].Sequence {
			h.t.Fatalf("sequence %d after %d", list[i].Sequence, list[i-1].Sequence)
		}
	}
	h.equal(list[0].KeyHash, list[2].KeyHash)
	h.equal(list[1].UserHash, "")
	h.equal(list[2].Rerun, true)
}

func ledgerBatchStays(h *harness) {
	a, b, c := h.settled(), h.settled(), h.settled()
	first := h.batch(2, a, b)
	d := h.settled()
	h.equal(h.batch(10, a, b), first)
	h.reopen()
	h.equal(h.s.Ledgered(), uint64(0))
	h.equal(h.batch(1, a, b), first)
	h.ok(h.s.LedgerFlushed(h.ctx, first[1].Sequence))
	h.reopen()
	second := h.batch(10, c, d)
	if second[0].Sequence <= first[1].Sequence {
		h.t.Fatalf("sequence %d after %d", second[0].Sequence, first[1].Sequence)
	}
	h.ok(h.s.LedgerFlushed(h.ctx, second[1].Sequence))
	h.batch(10)
}

func ledgerStale(h *harness) {
	h.is(h.s.LedgerFlushed(h.ctx, 0), store.ErrStale)
	a, b := h.settled(), h.settled()
	h.is(h.s.LedgerFlushed(h.ctx, 0), store.ErrStale)
	list := h.batch(10, a, b)
	h.is(h.s.LedgerFlushed(h.ctx, list[0].Sequence), store.ErrStale)
	h.is(h.s.LedgerFlushed(h.ctx, list[1].Sequence+1), store.ErrStale)
	h.flush(10, a, b)
	h.is(h.s.LedgerFlushed(h.ctx, list[1].Sequence), store.ErrStale)
}

func ledgerClears(h *harness) {
	a, b := h.settled(), h.settled()
	owed, place := h.done()
	h.clear(0)
	h.batch(10, a, b, owed) // a batch in progress does not count as flushed
	h.clear(0)
	h.flush(10, a, b, owed)
	ended, accepted := h.settled(), h.add()

	h.clear(2)
	h.clear(0)
	for _, w := range []*work{a, b} {
		h.hiddenKey(w)
	}
	for _, w := range []*work{owed, ended, accepted} {
		h.get(w.ID)
	}
	h.reopen()
	h.ok(h.s.Postpone(h.ctx, place, postponed(time.Now())))
	h.clear(0)
	h.settle(owed.ID)
	h.clear(1)
	h.gone(owed.ID)
	h.flush(10, ended)
	h.clear(1)
	h.expire(10, 0)
	h.add(key(a.Request.KeyName))
}

// hiddenKey checks that neither the job nor its key is found.
func (h *harness) hiddenKey(w *work) {
	h.t.Helper()
	h.gone(w.ID)
	_, err := h.s.Find(h.ctx, w.Request.Key().Hash())
	h.is(err, store.ErrNotFound)
}

func ledgerRedelivery(h *harness) {
	w := h.settled()
	h.flush(10, w)
	_, err := h.s.Owe(h.ctx, w.ID)
	h.ok(err)
	h.clear(0)
	h.batch(10) // a redelivery adds no entry
	h.settle(w.ID)
	h.clear(1)
	h.gone(w.ID)
}

func ledgerKeyTaken(h *harness) {
	old := h.settled(key("k"))
	h.flush(10, old)
	time.Sleep(retention)
	again := h.add(key("k"))
	h.clear(1)
	holder, err := h.s.Find(h.ctx, again.Request.Key().Hash())
	h.ok(err)
	h.equal(holder.ID, again.ID)
}

func ledgerExpiredFirst(h *harness) {
	w := h.settled()
	time.Sleep(retention)
	h.expire(10, 1)
	h.flush(10, w)
	h.clear(0)
}

func ledgerExpired(h *harness) {
	w := h.settled()
	h.flush(10, w)
	time.Sleep(retention)
	h.expire(10, 1)
	h.clear(0)
}

func ledgerMany(h *harness) {
	var all []*work
	for range 600 {
		all = append(all, h.settled())
	}
	h.flush(599, all[:599]...)
	h.clear(599)
	h.get(all[599].ID)
	h.flush(1, all[599])
	h.clear(1)
}

func ledgerClosed(h *harness) {
	h.flush(10, h.settled())
	batch := h.batch(10, h.settled())
	cause := errors.New("over")
	ctx, cancel := context.WithCancelCause(h.ctx)
	cancel(cause)
	try := func(ctx context.Context, want error) {
		h.t.Helper()
		_, err := h.s.LedgerBatch(ctx, 1)
		h.is(err, want)
		h.is(h.s.LedgerFlushed(ctx, batch[0].Sequence), want)
		_, err = h.s.ClearFlushed(ctx)
		h.is(err, want)
	}
	try(ctx, cause)
	h.close()
	try(h.ctx, store.ErrClosed)
	h.reopen()
	h.equal(h.batch(10, &work{Job: &job.Job{ID: batch[0].ID}}), batch)
	h.clear(1)
}

// testLedgerModel applies random operations to a store and checks its ledger against a model. Every job that was not cleared must
// still exist.
func testLedgerModel(t *testing.T, opener Opener) {
	synctest.Test(t, func(t *testing.T) {
		rapid.Check(bubbled{t}, func(rt *rapid.T) {
			a := &ledgerModel{h: newHarness(t, rt, opener)}
			defer a.h.close()
			for range rapid.IntRange(1, 40).Draw(rt, "steps") {
				a.step(rt)
			}
			a.check()
			a.h.checkPlaces()
		})
	})
}

// ledgerModel tracks the jobs in each stage.
type ledgerModel struct {
	h                               *harness
	accepted, ended, flushed, clear []*work // ended is in ledger order
	pending                         map[job.ID]bool
	batchLen                        int // size of the current batch; 0 if there is none
}

func (a *ledgerModel) step(rt *rapid.T) {
	h := a.h
	switch rapid.SampledFrom([]string{"accept", "accept", "end", "end", "settle", "batch", "flush", "clear", "reopen"}).Draw(rt, "action") {
	case "accept":
		a.accepted = append(a.accepted, h.add())
	case "end":
		if len(a.accepted) > 0 {
			i := rapid.IntRange(0, len(a.accepted)-1).Draw(rt, "job")
			a.end(a.accepted[i], rapid.Bool().Draw(rt, "settled"))
			a.accepted = slices.Delete(a.accepted, i, i+1)
		}
	case "settle":
		for id := range a.pending {
			h.settle(id)
		}
		a.pending = nil
	case "batch":
		a.batch(rapid.IntRange(1, 5).Draw(rt, "limit"))
	case "flush":
		a.flush()
	case "clear":
		kept := a.flushed[:0:0]
		for _, w := range a.flushed {
			if a.pending[w.ID] {
				kept = append(kept, w)
			} else {
				a.clear = append(a.clear, w)
			}
		}
		h.clear(len(a.flushed) - len(kept))
		a.flushed = kept
	case "reopen":
		h.reopen()
	}
}

func (a *ledgerModel) end(w *work, settled bool) {
	a.h.finish(w)
	a.ended = append(a.ended, w)
	if settled {
		a.h.settle(w.ID)
		return
	}
	if a.pending == nil {
		a.pending = make(map[job.ID]bool)
	}
	a.pending[w.ID] = true
}

func (a *ledgerModel) batch(limit int) {
	if a.batchLen == 0 {
		a.batchLen = min(limit, len(a.ended))
	}
	a.h.batch(limit, a.ended[:a.batchLen]...)
}

func (a *ledgerModel) flush() {
	if a.batchLen == 0 {
		a.h.is(a.h.s.LedgerFlushed(a.h.ctx, ^job.Order(0)), store.ErrStale)
		return
	}
	a.h.flush(1, a.ended[:a.batchLen]...)
	a.flushed = append(a.flushed, a.ended[:a.batchLen]...)
	a.ended, a.batchLen = a.ended[a.batchLen:], 0
}

// check verifies that exactly the cleared jobs are gone.
func (a *ledgerModel) check() {
	for _, w := range slices.Concat(a.accepted, a.ended, a.flushed) {
		a.h.get(w.ID)
	}
	for _, w := range a.clear {
		a.h.hiddenKey(w)
	}
}
