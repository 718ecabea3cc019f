package fleetjobs

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
)

// JobWatch wakes the requests to POST /jobs/wait. Unlike a subscription to the Hub, it never delays a webhook.
//
// A client sends almost the same IDs again after each response. JobWatch therefore also remembers which jobs were
// unfinished, so that a repeat need not read them. The zero value is ready for concurrent use.
type JobWatch struct {
	size atomic.Int64 // of jobs; Changed skips the lock while it is 0

	mu    sync.Mutex
	jobs  map[job.ID]*watchedJob
	swept time.Time
}

// watchedJob is guarded by JobWatch.mu.
type watchedJob struct {
	user    string
	until   time.Time // before this time, the job counts as unfinished without a read
	waiters []*waitRound
}

// Changed reports that the store no longer has a job as unfinished, because it has ended or moved.
func (w *JobWatch) Changed(id job.ID) {
	if w.size.Load() == 0 {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if j := w.jobs[id]; j != nil {
		for _, round := range j.waiters {
			round.jobChanged(id)
		}
		delete(w.jobs, id)
		w.size.Add(-1)
	}
}

// watch adds a waiter to a job, and returns what is known of the job. The waiter must read the job only afterwards, so
// that it misses no change.
func (w *JobWatch) watch(id job.ID, round *waitRound) (user string, until time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.jobs == nil {
		w.jobs = make(map[job.ID]*watchedJob)
	}
	j := w.jobs[id]
	if j == nil {
		j = new(watchedJob)
		w.jobs[id] = j
		w.size.Add(1)
	}
	j.waiters = append(j.waiters, round)
	return j.user, j.until
}

// remember records that a job was unfinished, unless it has changed since round began to watch it.
func (w *JobWatch) remember(id job.ID, round *waitRound, user string, until time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if j := w.jobs[id]; j != nil && slices.Contains(j.waiters, round) {
		j.user = user
		j.until = until
	}
}

// leave removes a waiter from its jobs, and forgets what is out of date.
func (w *JobWatch) leave(ids []job.ID, round *waitRound) {
	now := time.Now()
	unused := func(_ job.ID, j *watchedJob) bool { return len(j.waiters) == 0 && !j.until.After(now) }
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, id := range ids {
		if j := w.jobs[id]; j != nil {
			j.waiters = slices.DeleteFunc(j.waiters, func(other *waitRound) bool { return other == round })
			if unused(id, j) {
				delete(w.jobs, id)
			}
		}
	}
	if now.Sub(w.swept) > rereadAfter {
		w.swept = now
		maps.DeleteFunc(w.jobs, unused)
	}
	w.size.Store(int64(len(w.jobs)))
}
