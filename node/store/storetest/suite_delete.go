package storetest

import (
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// deleteTests cover store.Deleter. They do nothing for a store without that optional interface.
func deleteTests() map[string]func(*harness) {
	return map[string]func(*harness){"Delete/takes only jobs without work": deleteSparesWork}
}

func deleteSparesWork(h *harness) {
	deleter, ok := h.s.(store.Deleter)
	if !ok {
		return
	}
	queued, settled, other := h.add(), h.settled(), h.settled()
	delivering, _ := h.done()
	h.ok(deleter.Delete(h.ctx, []job.ID{queued.ID, settled.ID, delivering.ID, h.job().ID}))
	h.reopen()
	h.gone(settled.ID)
	_, err := h.s.Find(h.ctx, settled.Request.Key().Hash())
	h.is(err, store.ErrNotFound)
	for _, kept := range []*work{queued, other, delivering} {
		h.get(kept.ID)
	}
}
