package membership

import (
	"context"
	"testing"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/internal/queue"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// getOnlyStore is a store that implements only Get.
type getOnlyStore struct {
	store.Jobs

	jobs map[job.ID]job.Snapshot
}

func (f getOnlyStore) Get(_ context.Context, id job.ID) (job.Snapshot, error) {
	s, ok := f.jobs[id]
	if !ok {
		return s, store.ErrNotFound
	}
	return s, nil
}

// While a tenant has work but its user ID cannot be resolved, every user counts as busy.
func TestUnresolvedTenantMakesEveryUserBusy(t *testing.T) {
	t.Parallel()
	newQueue := func() *queue.Queue {
		return queue.New(queue.Config{CountTenants: true, Settings: func(string) pace.Settings { return pace.Settings{} }})
	}
	jobs := map[job.ID]job.Snapshot{}
	w := ActiveTenants{Jobs: newQueue(), Webhooks: newQueue(), Store: getOnlyStore{jobs: jobs}}
	is := func(adas, bobs bool) {
		t.Helper()
		if a, b := w.Busy("ada"), w.Busy("bob"); a != adas || b != bobs {
			t.Errorf("work of ada: %v, of bob: %v; want %v, %v", a, b, adas, bobs)
		}
	}
	is(false, false)
	lane := job.Lane{Target: "http://x", Tenant: job.Tenant{1}}
	w.Jobs.Restore(job.Entry{Lane: lane, Order: 1, ID: job.ID{1}})
	w.Jobs.Restore(job.Entry{Lane: lane, Order: 2, ID: job.ID{2}})
	is(true, true)
	jobs[job.ID{2}] = job.Snapshot{Job: &job.Job{Request: job.Request{UserID: "ada"}}}
	is(true, false)
}
