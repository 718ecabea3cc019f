package progress

import (
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/wire/waitreason"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/hold"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// Absences records when no node ran the jobs that this node now has. A queue has no record of that time.
type Absences struct {
	// Restart ends with the start of this process. Set it before any other use.
	Restart hold.Period

	mu       sync.Mutex
	takeover hold.Period // the latest one
}

// TookOver records that the node has adopted the jobs of one that was silent for at least the given time.
func (a *Absences) TookOver(silence time.Duration, now time.Time) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if since := now.Add(-silence); since.After(a.takeover.Until) {
		a.takeover.Since = since
	}
	a.takeover.Until = now
}

// Explain returns the main reason of a job's wait between since and now. inQueue is the one that its queue has found.
func (a *Absences) Explain(j *job.Job, since, now time.Time, inQueue waitreason.Reason) waitreason.Reason {
	absent := a.Restart.Overlap(since, now)
	if j.Moves > 0 {
		a.mu.Lock()
		silence := a.takeover.Overlap(since, now)
		a.mu.Unlock()
		if absent = max(absent, silence); silence > 0 && inQueue == waitreason.None { // it may have lasted longer
			return waitreason.NotReady
		}
	}
	if absent > now.Sub(since)/2 && inQueue != waitreason.Paused { // a pause outlasts its node
		return waitreason.NotReady
	}
	return inQueue
}
