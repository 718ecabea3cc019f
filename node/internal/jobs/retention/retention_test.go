package retention

import (
	"context"
	"iter"
	"slices"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// oldJobs is a Store whose jobs have completed long ago.
type oldJobs struct {
	jobs    []*job.Job
	deleted []job.ID
}

func (s *oldJobs) Delete(_ context.Context, ids []job.ID) error {
	s.deleted = append(s.deleted, ids...)
	return nil
}

func (s *oldJobs) Finished(context.Context) iter.Seq2[store.Handed, error] {
	return func(yield func(store.Handed, error) bool) {
		for _, j := range s.jobs {
			if !yield(store.Handed{Job: j, State: job.State{Status: job.Completed}}, nil) {
				return
			}
		}
	}
}

func TestSweepSparesBatchesAndUpdatesTheCopies(t *testing.T) {
	old := &oldJobs{jobs: []*job.Job{{Request: job.Request{BatchLine: new(job.BatchLine)}}, {Request: job.Request{RecordOwner: "ada"}}}}
	var want, changed []job.ID
	for i := range 2*deleteBatch + 1 {
		id := job.ID{1, byte(i >> 8), byte(i)}
		old.jobs, want = append(old.jobs, &job.Job{ID: id}), append(want, id)
	}
	s := Sweeper{
		Store: old, Full: func() bool { return true }, CompletedTTL: time.Second,
		Changed: func(_ context.Context, ids []job.ID) { changed = append(changed, ids...) },
	}
	if n, err := s.sweepIfFull(t.Context()); err != nil || n != len(want) || !slices.Equal(old.deleted, want) || !slices.Equal(changed, want) {
		t.Errorf("counted %d, deleted %d and updated %d jobs, want %d: %v", n, len(old.deleted), len(changed), len(want), err)
	}
}
