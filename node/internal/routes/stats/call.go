package stats

import (
	"net/http"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/worker"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// Call counts one call whose client waits.
type Call struct {
	recorder *Recorder
	tallies  [2]*tally // for all users, and for the call's user
}

// NewCall returns the Call of an inspected request. limit is its job.Request.LimitKey.
func (r *Recorder) NewCall(q *job.Request, limit job.Tenant) Call {
	user := job.TenantOfUser(q.UserID)
	r.mu.Lock()
	defer r.mu.Unlock()
	return Call{r, [2]*tally{r.tallyOf(tallyKey{limit: limit}, q), r.tallyOf(tallyKey{limit, user}, q)}}
}

// update calls change for each of the call's tallies, under their lock.
func (c Call) update(change func(*tally)) {
	c.recorder.mu.Lock()
	defer c.recorder.mu.Unlock()
	for _, t := range c.tallies {
		change(t)
	}
}

// attemptID identifies an attempt of a job.
type attemptID struct {
	job    job.ID
	number int
}

// AttemptEnded counts the outcome of an attempt of a job, once for all calls that wait for that job.
func (c Call) AttemptEnded(id job.ID, a worker.Answer) {
	r, attempt := c.recorder, attemptID{id, a.Attempt}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.counted == attempt { // the waiters of one job get its attempt one after another
		return
	}
	r.counted = attempt
	for _, t := range c.tallies {
		if !a.RetryAt.IsZero() && a.Class == "" {
			t.Throttled++
		}
		t.InputTokens += int64(a.Usage.Input)
		t.OutputTokens += int64(a.Usage.Output)
		t.CacheReadTokens += int64(a.Usage.CacheRead)
		succeeded := a.Completed && a.Status == http.StatusOK
		if succeeded && !a.Usage.Reported {
			t.WithoutUsage++
		}
	}
}

// Outcome is how the wait of a call has ended.
type Outcome struct {
	Waited time.Duration
	Failed bool
	// GotRejection reports that the client has got the last rejection, which therefore no longer counts as Counts.Throttled.
	GotRejection bool
}

// Finished counts the end of the call's wait.
func (c Call) Finished(o Outcome) {
	c.update(func(t *tally) {
		t.Calls++
		t.Waited += o.Waited
		t.waits.add(o.Waited)
		if o.Failed {
			t.Failed++
		}
		if o.GotRejection {
			t.Throttled = max(t.Throttled-1, 0)
		}
	})
}

// FailedLate counts a call as failed although its status was successful.
func (c Call) FailedLate() { c.update(func(t *tally) { t.Failed++ }) }

// AddSockets adds to the open WebSockets.
func (c Call) AddSockets(n int) { c.update(func(t *tally) { t.OpenSockets += n }) }

// AddTokens counts a response on the call's WebSocket.
func (c Call) AddTokens(input, output int64) {
	c.update(func(t *tally) {
		t.InputTokens += input
		t.OutputTokens += output
	})
}
