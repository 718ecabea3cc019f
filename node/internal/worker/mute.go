package worker

import (
	"sync"

	"github.com/aquifer-fleet/aquifer/node/job"
)

// mutedJobs holds the unfinished jobs whose webhooks must not be sent.
type mutedJobs struct {
	mu  sync.Mutex // guards ids
	ids map[job.ID]bool
}

// Mute skips the webhook of an unfinished job if the job ends in this process. It reports whether that is new.
func (e *Ending) Mute(id job.ID) bool {
	m := &e.muted
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.ids == nil {
		m.ids = make(map[job.ID]bool)
	}
	known := m.ids[id]
	m.ids[id] = true
	return !known
}

// take removes a job, and reports whether it was muted.
func (m *mutedJobs) take(id job.ID) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	muted := m.ids[id]
	delete(m.ids, id)
	return muted
}
