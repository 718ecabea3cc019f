package storetest

import (
	"errors"
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// keptKeyTests cover store.KeyKeeper and store.CredentialRemover. They do nothing for a store without them.
func keptKeyTests() map[string]func(*harness) {
	return map[string]func(*harness){
		"Evict/keeps the key of a 2xx for its time":     evictedKeyHolds,
		"Evict/a later job takes the key for good":      laterJobTakesKeptKey,
		"ImportKeys/holds only a key that is free":      importedKeyHolds,
		"FreeKeys/frees only the matching keys":         freeKeysFreesMatches,
		"RemoveCredentials/changes only completed jobs": removalSparesOtherJobs,
	}
}

// evicted returns jobs that have ended with the given response statuses, and were evicted three hours later.
func (h *harness) evicted(statuses ...int) (all []*work) {
	var ids []job.ID
	for _, status := range statuses {
		all = append(all, h.endedWith(status))
		ids = append(ids, all[len(all)-1].ID)
	}
	time.Sleep(3 * time.Hour)
	h.ok(h.s.(store.KeyKeeper).Evict(h.ctx, ids))
	h.reopen()
	return all
}

// repeatOf gives a job the request of another.
func repeatOf(w *work) func(*job.Job) { return func(j *job.Job) { j.Request = w.Request } }

func evictedKeyHolds(h *harness) {
	if _, ok := h.s.(store.KeyKeeper); !ok {
		return
	}
	all := h.evicted(200, 400)
	paid, failed := all[0], all[1]
	h.gone(paid.ID)
	holder, err := h.s.Find(h.ctx, paid.Request.Key().Hash())
	h.ok(err)
	h.equal(holder.Gone, job.Completed)
	h.equal(holder.Hashes(), paid.Request.Hashes())
	h.equal(h.duplicateOf(repeatOf(paid)), paid.ID)
	h.equal(h.duplicateOf(repeatOf(failed)), job.ID{})
	time.Sleep(day)
	h.equal(h.duplicateOf(repeatOf(paid)), job.ID{})
}

func laterJobTakesKeptKey(h *harness) {
	if _, ok := h.s.(store.KeyKeeper); !ok {
		return
	}
	all := h.evicted(200, 200)
	deleted, kept := h.endedWith(200, repeatOf(all[0]), otherBody), h.endedWith(200, repeatOf(all[1]), otherBody)
	h.ok(h.s.(store.Deleter).Delete(h.ctx, []job.ID{deleted.ID}))
	h.equal(h.duplicateOf(repeatOf(all[0])), job.ID{})
	_, err := h.s.(store.KeyKeeper).FreeKeys(h.ctx, []job.ID{all[1].ID}, func(store.KeptKey) bool { return true })
	h.ok(err)
	h.equal(h.duplicateOf(repeatOf(kept)), kept.ID)
}

func importedKeyHolds(h *harness) {
	if _, ok := h.s.(store.KeyMover); !ok {
		return
	}
	all := h.evicted(200, 200)
	var keys []store.KeptKey
	for _, w := range all {
		k, err := h.s.(store.KeyMover).KeptKey(h.ctx, w.ID)
		h.ok(err)
		keys = append(keys, k)
	}
	_, err := h.s.(store.KeyKeeper).FreeKeys(h.ctx, []job.ID{all[0].ID, all[1].ID}, func(store.KeptKey) bool { return true })
	h.ok(err)
	_, err = h.s.(store.KeyMover).KeptKey(h.ctx, all[0].ID)
	h.equal(errors.Is(err, store.ErrNotFound), true)
	later := h.endedWith(200, repeatOf(all[1]))
	h.ok(h.s.(store.KeyMover).ImportKeys(h.ctx, keys))
	h.reopen()
	h.equal(h.duplicateOf(repeatOf(all[0])), all[0].ID)
	h.equal(h.duplicateOf(repeatOf(all[1])), later.ID)
}

func freeKeysFreesMatches(h *harness) {
	if _, ok := h.s.(store.KeyKeeper); !ok {
		return
	}
	all := h.evicted(200, 200)
	keeper := h.s.(store.KeyKeeper)
	isFirst := func(k store.KeptKey) bool { return k.Key == all[0].Request.Key().Hash() }
	freed, err := keeper.FreeKeys(h.ctx, []job.ID{all[0].ID, all[1].ID, h.job().ID}, isFirst)
	h.ok(err)
	h.equal(freed, []job.ID{all[0].ID})
	var left []job.ID
	for k, err := range keeper.KeptKeys(h.ctx) {
		h.ok(err)
		left = append(left, k.ID)
	}
	h.equal(left, []job.ID{all[1].ID})
	h.equal(h.duplicateOf(repeatOf(all[0])), job.ID{})
	h.equal(h.duplicateOf(repeatOf(all[1])), all[1].ID)
}

func removalSparesOtherJobs(h *harness) {
	if _, ok := h.s.(store.CredentialRemover); !ok {
		return
	}
	withToken := func(j *job.Job) { j.Request.Headers = []job.Header{{Name: "Authorization", Value: "secret"}} }
	completed, failed := h.endedWith(200, withToken), h.endedWith(400, withToken)
	time.Sleep(3 * time.Hour)
	ids := []job.ID{completed.ID, failed.ID, h.endedWith(200, withToken).ID, h.add(withToken).ID}
	h.ok(h.s.(store.CredentialRemover).RemoveCredentials(h.ctx, append(ids, h.job().ID), func(r *job.Request) bool {
		return r.RemoveCredentials(func(*job.Request) string { return "caller" })
	}))
	h.reopen()
	for _, id := range ids {
		h.equal(h.get(id).Job.Request.LostCredentials(), id == completed.ID)
	}
	for d, err := range h.s.(store.Indexer).Digests(h.ctx) {
		h.ok(err)
		h.equal(d.Cleaned, d.ID == completed.ID)
	}
	h.equal(h.get(completed.ID).Job.Request.Hashes(), completed.Request.Hashes())
	h.equal(h.duplicateOf(repeatOf(completed)), completed.ID)
}
