package jobs_test

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

var cancelSeeds = flag.Int("cancel-seeds", 8, "number of random schedules in TestCancelRaces")

// raceTick is the unit of every time in a schedule, so that cancellations fall on the same instant as dispatches, responses, retries
// and deadlines.
const raceTick = 100 * time.Millisecond

// racedJob is a job and the outcome of its cancellations.
type racedJob struct {
	id      string
	cancels []cancelOutcome
}

type cancelOutcome struct {
	at  time.Time // when the response arrived
	err error
}

// Each job is cancelled up to twice at random times, while jobs are delayed, dispatched, retried, expired and handed off. Every job
// must have one terminal state and one webhook, which agree with each cancellation's response. nodetest.Run checks that all gauges
// return to zero.
func TestCancelRaces(t *testing.T) {
	outcomes := map[string]int{}
	for seed := range uint64(fixture.UnlessShort(*cancelSeeds, 2)) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			fixture.Pair(t, func(t *testing.T, r *fixture.Cluster, tenant string) {
				jobs := raceCancels(r, tenant, rand.New(rand.NewPCG(seed, 0)))
				for _, j := range jobs {
					outcomes[checkRacedJob(r, j)]++
				}
			}, fixture.Takes(20, 4))
		})
	}
	t.Log(outcomes)
	for _, want := range []string{"completed", "expired", "cancelled unsent", "cancelled in flight", "cancelled before a retry"} {
		if outcomes[want] == 0 {
			t.Errorf("no job was %s: %v", want, outcomes)
		}
	}
}

// raceCancels plays one schedule. The first node owns all jobs and leaves at a random time.
func raceCancels(r *fixture.Cluster, tenant string, random *rand.Rand) []*racedJob {
	ticks := func(n int) time.Duration { return time.Duration(random.IntN(n)) * raceTick }
	r.Target.Answer(func(q nodetest.Request) nodetest.Reply {
		reply := nodetest.Status(200)
		if strings.Contains(q.Path, "flaky") && q.N%3 != 0 {
			reply = nodetest.Status(500).With("Retry-After", "1")
		}
		return reply.Late(time.Duration(q.N%4) * raceTick)
	})
	r.Node = r.Nodes[1]
	c, jobs := r.Node.Client(), make([]*racedJob, 100)
	var callers sync.WaitGroup
	for i := range jobs {
		sub := r.Submission(fixture.User(tenant), fixture.To(r.Target.URL([]string{"/steady", "/flaky"}[random.IntN(2)])))
		if random.IntN(4) == 0 {
			sub.DelayMS = ticks(30).Milliseconds()
		}
		if random.IntN(3) == 0 {
			sub.ExecuteBefore = time.Now().Add(raceTick+ticks(30)).UnixMilli() + sub.DelayMS
		}
		j := &racedJob{id: r.SubmitAt(r.Node, sub), cancels: make([]cancelOutcome, random.IntN(3))}
		jobs[i] = j
		at := ticks(10 + i/2) // near the job's turn
		for k := range j.cancels {
			wait := at + ticks(2)
			callers.Go(func() { j.cancels[k] = cancelAfter(r.T, c, j.id, wait) })
		}
	}
	<-time.After(ticks(50))
	r.Nodes[0].KeepsWork = true
	r.Nodes[0].Stop()
	r.Nodes[0].KeepsWork = false
	r.Nodes[0].Start()
	callers.Wait()
	<-time.After(4 * time.Second) // until every delay has passed
	r.Idle()
	return jobs
}

// cancelAfter cancels a job after a wait, and retries while the response says to.
func cancelAfter(t *testing.T, c *client.Client, id string, wait time.Duration) (o cancelOutcome) {
	for range 600 {
		<-time.After(wait)
		_, o.err = c.Cancel(t.Context(), id)
		if !fault.Is(o.err, fault.Unavailable) && !fault.Is(o.err, fault.Draining) {
			break
		}
		wait = raceTick
	}
	o.at = time.Now()
	return o
}

// checkRacedJob checks the properties of one job and returns how the job ended.
func checkRacedJob(r *fixture.Cluster, raced *racedJob) string {
	t, j := r.T, r.Settled(raced.id)
	cancelled := j.Reason == job.ReasonCancelled
	if hooks := r.Receiver.Of(j.JobID); len(hooks) != 1 || hooks[0].Message.Status != j.Status || hooks[0].Message.Reason != j.Reason {
		t.Errorf("job %s is %s (%s), and its webhooks were %+v", j.JobID, fixture.Story(j), j.Reason, hooks)
	}
	if cancelled && len(raced.cancels) == 0 {
		t.Errorf("job %s was cancelled without a request", j.JobID)
	}
	for _, o := range raced.cancels {
		if cancelled && o.err != nil || !cancelled && !fault.Is(o.err, fault.Conflict) {
			t.Errorf("job %s is %s (%s), and a cancellation returned %v", j.JobID, fixture.Story(j), j.Reason, o.err)
		}
		for _, q := range r.Target.Requests() {
			if q.Header.Get("X-Aqueduct-Job-Id") == j.JobID && q.At.After(o.at) {
				t.Errorf("job %s was sent %v after the response to its cancellation", j.JobID, q.At.Sub(o.at))
			}
		}
	}
	if len(j.Attempts) > 0 && j.Attempts[0].StartedAt < j.ExecuteAfter {
		t.Errorf("job %s started at %d, before %d", j.JobID, j.Attempts[0].StartedAt, j.ExecuteAfter)
	}
	switch {
	case j.Reason == string(job.DeadlineExceeded):
		return "expired"
	case !cancelled:
		return string(j.Status)
	case len(j.Attempts) == 0:
		return "cancelled unsent"
	case j.Attempts[len(j.Attempts)-1].Error == job.Cancelled:
		return "cancelled in flight"
	default:
		return "cancelled before a retry"
	}
}
