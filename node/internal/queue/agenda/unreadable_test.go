package agenda_test

import (
	"context"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// corruptStore lists some jobs as due but cannot read them.
type corruptStore struct {
	store.Store
	ids map[job.ID]bool
}

func (s *corruptStore) Get(ctx context.Context, id job.ID) (job.Snapshot, error) {
	if s.ids[id] {
		return job.Snapshot{}, store.ErrCorrupt
	}
	return s.Store.Get(ctx, id)
}

func (s *corruptStore) Requeue(ctx context.Context, d store.Due) (job.Entry, error) {
	if s.ids[d.ID] {
		return job.Entry{}, store.ErrCorrupt
	}
	return s.Store.Requeue(ctx, d)
}

// Any number of unreadable jobs neither blocks other jobs nor causes constant polling.
func TestUnreadableJobs(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newFixture(t)
		s := &corruptStore{Store: r.Store, ids: map[job.ID]bool{}}
		r.Store = s
		for range 300 {
			s.ids[r.retry(in(time.Second), in(time.Hour)).ID] = true
			s.ids[r.insert(in(time.Second)).ID] = true
		}
		retried, late := r.retry(in(2*time.Second), in(time.Hour)), r.insert(in(2*time.Second))
		r.start()
		asleep(3 * time.Second)
		if !r.waits(retried) || !r.failed(late) {
			t.Error("readable jobs are held up")
		}
		r.polls()
		asleep(10 * time.Second)
		if n := r.polls(); n > 40 {
			t.Errorf("polled %d times in 10 s", n)
		}
	})
}
