package storetest

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// historyTests cover store.Indexer. They do nothing for a store without that optional interface.
func historyTests() map[string]func(*harness) {
	tests := map[string]func(*harness){
		"History/a 2xx holds its key only for repeats":      keyIsHeldForRepeats,
		"History/a new job reruns the failed one":           newJobRerunsFailedOne,
		"History/a rerun takes the key and marks its job":   rerunTakesKey,
		"History/a rerun takes the key when it is adopted":  adoptedRerunTakesKey,
		"History/a redelivery does not renew a key":         redeliveryRenewsNoKey,
		"History/the latest of imported jobs has their key": latestImportHasKey,
		"History/a newer import takes a key that is held":   newerImportTakesHeldKey,
		"History/digests follow their jobs":                 digestsFollowJobs,
		"History/hints hide no match":                       hintsHideNoMatch,
	}
	for name, test := range tests {
		tests[name] = func(h *harness) {
			if _, ok := h.s.(store.Indexer); ok {
				test(h)
			}
		}
	}
	return tests
}

const day = 24 * time.Hour

func otherBody(j *job.Job) { j.Request.Body = []byte("other") }

// endedWith inserts a job that ends with a response status, and has a history and a delivered webhook.
func (h *harness) endedWith(status int, edit ...func(*job.Job)) *work {
	h.t.Helper()
	w := h.add(edit...)
	f := w.completion()
	if f.Next.Result.Status = status; status >= 400 {
		f.Next.Status = job.Failed
		f.Next.Reason = "the target has rejected the request"
	}
	f.Next = job.History{Completed: 3 * day, Failed: 14 * day, Key: day}.Extend(w.Job, f.Next)
	_, err := h.s.Finish(h.ctx, f)
	h.ok(err)
	h.settle(w.ID)
	return w
}

// duplicateOf inserts a job, and returns the job of which it is a duplicate, or zero.
func (h *harness) duplicateOf(edit ...func(*job.Job)) job.ID {
	h.t.Helper()
	j := h.job(edit...)
	got, err := h.s.Insert(h.ctx, j, store.Default)
	if h.ok(err); got.Holder != nil {
		return got.Holder.ID
	}
	h.ids = append(h.ids, j.ID)
	return job.ID{}
}

func keyIsHeldForRepeats(h *harness) {
	changed, daily := h.endedWith(200, key("changed")), h.endedWith(200, key("daily"))
	h.equal(h.duplicateOf(key("changed"), otherBody), changed.ID)
	time.Sleep(retention)
	h.reopen()
	h.equal(h.duplicateOf(key("changed")), changed.ID)
	h.equal(h.duplicateOf(key("changed"), otherBody), job.ID{})
	h.equal(h.get(changed.ID).State.RedrivenAs, job.ID{})
	time.Sleep(day - retention - time.Millisecond)
	h.equal(h.duplicateOf(key("daily")), daily.ID)
	time.Sleep(time.Millisecond)
	h.equal(h.duplicateOf(key("daily")), job.ID{})
	h.get(daily.ID)
}

func newJobRerunsFailedOne(h *harness) {
	failed := h.endedWith(500, key("payment"))
	h.equal(h.duplicateOf(key("payment")), failed.ID)
	time.Sleep(retention)
	_, err := h.s.Find(h.ctx, failed.Request.Key().Hash())
	h.is(err, store.ErrNotFound)
	rerun := h.endedWith(200, key("payment"))
	h.ok(h.s.Record(h.ctx, failed.ID, job.State{Status: job.Failed})) // a writer that has read the job earlier
	time.Sleep(4 * day)
	h.reopen()
	h.gone(rerun.ID)
	h.equal(h.get(failed.ID).State.RedrivenAs, rerun.ID)
}

func rerunOf(original *work) func(*job.Job) {
	return func(j *job.Job) {
		j.RedriveOf, j.Replaces, j.Inherited = original.ID, original.ID, job.InheritedKey{From: original.CreatedAt}
	}
}

func rerunTakesKey(h *harness) {
	failed := h.endedWith(500, key("payment"))
	rerun := h.add(key("payment"), rerunOf(failed))
	h.reopen()
	h.equal(h.duplicateOf(key("payment")), rerun.ID)
	h.equal(h.duplicateOf(key("payment"), rerunOf(failed)), rerun.ID)
	h.equal(h.get(failed.ID).State.RedrivenAs, rerun.ID)
	keyless := h.add(key("payment"), redriveOf(failed.ID))
	h.equal(h.get(failed.ID).State.RedrivenAs, keyless.ID)
	h.equal(h.duplicateOf(key("payment")), rerun.ID)
}

func adoptedRerunTakesKey(h *harness) {
	failed := h.endedWith(500, key("payment"))
	rerun := store.NewHanded(job.Snapshot{Job: h.job(key("payment"), rerunOf(failed))}, nil)
	h.equal(h.adopt(rerun), []store.Verdict{store.Adopted})
	h.equal(h.duplicateOf(key("payment")), rerun.Job.ID)
}

func redeliveryRenewsNoKey(h *harness) {
	failed := h.endedWith(500, key("event"))
	time.Sleep(retention)
	_, err := h.s.Owe(h.ctx, failed.ID)
	h.ok(err)
	h.equal(h.duplicateOf(key("event")), job.ID{})
}

func latestImportHasKey(h *harness) {
	importer, ok := h.s.(importer)
	if !ok {
		return
	}
	var copies []store.Handed
	for _, status := range []int{500, 500, 200} {
		w := h.endedWith(status, key("payment"))
		s := h.get(w.ID)
		copies = append(copies, store.Handed{Job: s.Job, State: s.State, Webhook: s.Webhook})
		h.ok(h.s.(store.Deleter).Delete(h.ctx, []job.ID{w.ID}))
		time.Sleep(retention)
	}
	for _, i := range []int{0, 2, 1} {
		_, err := importer.Import(h.ctx, copies[i:i+1])
		h.ok(err)
	}
	latest := copies[2].Job.ID
	h.equal(h.duplicateOf(key("payment")), latest)
	h.equal(h.get(copies[0].Job.ID).State.RedrivenAs, latest)
	h.equal(h.get(copies[1].Job.ID).State.RedrivenAs, latest)
}

func (h *harness) digests() (list []store.Digest) {
	h.t.Helper()
	for d, err := range h.s.(store.Indexer).Digests(h.ctx) {
		h.ok(err)
		list = append(list, d)
	}
	return list
}

func digestsFollowJobs(h *harness) {
	h.add()
	w := h.endedWith(200)
	state := h.get(w.ID).State
	want := h.digests()[0]
	h.equal([]any{want.ID, want.MinExpiry, want.ExpiresAt, want.KeyUntil, want.Tenant, want.Status, want.Webhook}, []any{
		w.ID, state.HistoryFrom, state.ExpiresAt, state.KeyUntil, w.Request.Key().Tenant(), job.Completed, job.WebhookDelivered,
	})
	h.equal(h.digests(), []store.Digest{want})
	_, err := h.s.Owe(h.ctx, w.ID)
	h.ok(err)
	h.reopen()
	want.Webhook = job.WebhookPending
	h.equal(h.digests(), []store.Digest{want})
	h.settle(w.ID)
	h.ok(h.s.(store.Deleter).Delete(h.ctx, []job.ID{w.ID}))
	h.equal(len(h.digests()), 0)
}

func hintsHideNoMatch(h *harness) {
	longKey := strings.Repeat("invoice-", 20)
	retrying := h.add()
	h.begin(retrying)
	h.retry(retrying, time.Hour)
	failed := h.endedWith(503, key(longKey+"1"), target("http://other.test/"))
	time.Sleep(time.Second)
	rejected, _ := h.done()
	h.ok(h.s.Settle(h.ctx, rejected.ID, job.Webhook{State: job.WebhookRejected}))
	delivering, _ := h.done()
	h.endedWith(200, user("other"))
	now := time.Now().UnixMilli()
	for q, want := range map[store.Query][]*work{
		{Status: job.Queued}:                                        {retrying},
		{Status: job.Failed}:                                        {failed},
		{Webhook: job.WebhookRejected}:                              {rejected},
		{Webhook: job.WebhookPending}:                               {delivering},
		{Target: "other.test"}:                                      {failed},
		{Hints: store.Hints{MinStatus: 500, MaxStatus: 599}}:        {failed, retrying},
		{Hints: store.Hints{Until: now}}:                            {failed, retrying},
		{Hints: store.Hints{KeyPrefix: longKey + "1"}}:              {failed},
		{Hints: store.Hints{Reason: "the target has rejected the"}}: {failed},
		{Hints: store.Hints{Since: now, Receiver: "receiver.test"}}: {delivering, rejected},
	} {
		for _, q.UserID = range []string{"", "user"} {
			var got []job.ID
			for q.Limit, q.Before = 1, (job.ID{}); ; {
				page, err := h.s.List(h.ctx, q)
				h.ok(err)
				for _, s := range page.Jobs {
					got = append(got, s.Job.ID)
				}
				if q.Before = page.Next; q.Before.IsZero() {
					break
				}
			}
			if slices.ContainsFunc(want, func(w *work) bool { return !slices.Contains(got, w.ID) }) {
				h.t.Errorf("%+v finds only %v", q, got)
			}
		}
	}
}

// A node was away while its job was deleted and submitted again.
func newerImportTakesHeldKey(h *harness) {
	importer, ok := h.s.(importer)
	if !ok {
		return
	}
	deleted := h.endedWith(200, key("payment"))
	s := h.get(deleted.ID)
	s.Job = h.job(key("payment"))
	_, err := importer.Import(h.ctx, []store.Handed{{Job: s.Job, State: s.State, Webhook: s.Webhook}})
	h.ok(err)
	h.ok(h.s.(store.Deleter).Delete(h.ctx, []job.ID{deleted.ID}))
	h.equal(h.duplicateOf(key("payment")), s.Job.ID)
}

type importer interface {
	Import(ctx context.Context, copies []store.Handed) (int, error)
}
