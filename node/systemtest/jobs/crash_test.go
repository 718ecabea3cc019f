package jobs_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// modes returns the configurations of the two durability modes.
func modes() map[string]func(*node.Config) {
	return map[string]func(*node.Config){"flush": fixture.Flushed, "sync": fixture.Defaults}
}

// steps counts the node's disk operations and network traffic, and kills the node before the nth step.
type steps struct {
	s        *fixture.Stage
	by       nodetest.Death
	at       int64
	taken    atomic.Int64
	killedAt atomic.Int64 // Unix ns; 0 if the node was not killed
}

// arm starts counting.
func (st *steps) arm() {
	st.s.Node.Disk.Tap(st.step)
	st.s.Net.Tap(func(nodetest.Traffic) { st.step() })
}

func (st *steps) step() {
	if st.taken.Add(1) == st.at {
		st.killedAt.Store(time.Now().UnixNano())
		st.s.Node.Kill(st.by)
	}
}

// disarm stops counting and reports whether the node was killed.
func (st *steps) disarm() bool {
	st.s.Node.Disk.Tap(nil)
	st.s.Net.Tap(nil)
	return st.killedAt.Load() != 0
}

// The node is killed before each step of a job in turn. Every job that was acknowledged durably enough for that kind of crash
// survives and finishes. The target and the receiver see at most one extra request, with the same IDs.
func TestJobSurvivesACrashAtEveryStep(t *testing.T) {
	for _, c := range []struct {
		mode string
		by   nodetest.Death
	}{
		{"flush", nodetest.ProcessDeath}, {"flush", nodetest.PowerCut}, {"sync", nodetest.PowerCut}, {"sync", nodetest.TornPowerCut},
	} {
		t.Run(fmt.Sprint(c.mode, ", ", c.by), func(t *testing.T) {
			t.Parallel()
			gaps := int64(1)
			for died := true; died; gaps++ {
				t.Run(fmt.Sprint("step ", gaps), func(t *testing.T) {
					fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
						died = crashJobAtStep(t, s, c.by, gaps, c.mode == "sync" || c.by == nodetest.ProcessDeath)
					}, modes()[c.mode])
				})
			}
			if gaps < 20 {
				t.Errorf("there were only %d steps", gaps)
			}
		})
	}
}

// crashJobAtStep runs a job with one failed and one successful attempt, then one failed and one successful webhook, and kills the node
// before step n. It reports whether the job had that many steps.
func crashJobAtStep(t *testing.T, s *fixture.Stage, by nodetest.Death, n int64, durable bool) bool {
	t.Helper()
	s.Target.Reply(nodetest.Status(503), nodetest.Text("done \xff"))
	s.Receiver.Reply(nodetest.Status(503), nodetest.Status(200))
	st := &steps{s: s, by: by, at: n}
	st.arm()
	sub := s.Submission()
	id, acknowledged := submitUntilAccepted(s, sub)
	s.Until(time.Minute, "killed, or all done", func() bool {
		return !s.Node.Running() || len(s.Receiver.Requests()) == 2 && s.Node.Gauge("aquifer_queue_backlog") == 0
	})
	died := st.disarm()
	if died {
		<-time.After(time.Second)
		s.Node.Start()
	}
	if id == "" {
		id, acknowledged = submitUntilAccepted(s, sub)
	}
	if _, err := s.Node.Client().Get(t.Context(), id); fault.Is(err, fault.NotFound) {
		if lost := time.Duration(st.killedAt.Load() - acknowledged.UnixNano()); durable || lost > 150*time.Millisecond {
			t.Errorf("the job was lost %v after it was acknowledged", lost)
		}
		return died
	}
	a := aftermath{Job: s.Settled(id), died: died, durable: durable}
	a.check(t, s)
	return died
}

// aftermath is the outcome of a job that may have been hit by one crash.
type aftermath struct {
	client.Job
	died    bool
	durable bool // everything before the crash was durable
}

// check verifies the outcome. If the crash lost data that was not durable, the target may have seen a job that no longer exists.
func (a aftermath) check(t *testing.T, s *fixture.Stage) {
	t.Helper()
	if a.Status != job.Completed || a.Webhook.State != job.WebhookDelivered || a.Result.BodyEncoding != "base64" {
		t.Errorf("the job went %s", fixture.Story(a.Job))
	}
	extra := 0
	if a.died {
		extra = 1
	}
	crashes := strings.Count(fixture.Story(a.Job), string(job.CrashedWorker))
	if len(a.Attempts)-crashes > 2 || crashes > extra {
		t.Errorf("the job went %s", fixture.Story(a.Job))
	}
	calls := s.Target.Requests()
	for _, c := range calls {
		if got := c.Header.Get("X-Aqueduct-Job-Id"); got != a.JobID && a.durable {
			t.Errorf("a call was for job %q, not %q", got, a.JobID)
		}
	}
	all := s.Receiver.Deliveries()
	if len(calls) > 2+extra || len(all) > 2+extra {
		t.Errorf("there were %d calls and %d deliveries", len(calls), len(all))
	}
	mine := s.Receiver.Of(a.JobID)
	for _, d := range mine {
		if d.ID != mine[0].ID || string(d.Body) != string(mine[0].Body) || string(d.Message.Bytes()) != "done \xff" {
			t.Errorf("delivery %s %s differs from %s %s", d.ID, d.Body, mine[0].ID, mine[0].Body)
		}
	}
	if len(mine) == 0 || len(mine) != len(all) && a.durable {
		t.Errorf("%d of %d deliveries were of the job", len(mine), len(all))
	}
}

// submitUntilAccepted retries a submission until the node responds, and returns the job's ID and the time. It returns an empty ID if the node is
// down.
func submitUntilAccepted(s *fixture.Stage, sub client.Submission) (id string, at time.Time) {
	s.T.Helper()
	for s.Node.Running() {
		ctx, cancel := context.WithTimeout(s.T.Context(), 5*time.Second)
		got, err := s.Node.Client().Submit(ctx, sub)
		cancel()
		if err == nil {
			return got.JobID, time.Now()
		}
		if _, ok := errors.AsType[*client.Error](err); ok {
			s.T.Fatalf("submit: %v", err)
		}
	}
	return "", time.Time{}
}

// A job whose attempts crash the node fails after the third crash. Other jobs continue.
func TestJobThatCrashesTheNodeFails(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Answer(func(r nodetest.Request) nodetest.Reply {
			if r.Path == "/poison" {
				<-time.After(time.Second) // the client has its response by then
				s.Node.Kill(nodetest.ProcessDeath)
			}
			return nodetest.Text("done")
		})
		others := []string{s.Submit(fixture.User("other")), s.Submit(fixture.User("other")), s.Submit(fixture.User("other")), s.Submit(fixture.User("other"))}
		poison := s.Submit(fixture.To(s.Target.URL("/poison")), retries(-1))
		for range 3 {
			s.Until(time.Minute, "killed", func() bool { return !s.Node.Running() })
			s.Node.Start()
		}
		j := s.Settled(poison)
		fixture.WantStory(t, j, "failed 0: crashed_worker crashed_worker crashed_worker; delivered after 1")
		if j.Reason != "crashed_worker" || !j.Attempts[0].MaybeExecuted {
			t.Errorf("reason %q, attempts %+v", j.Reason, j.Attempts)
		}
		for _, id := range others {
			fixture.WantStory(t, s.Settled(id), "completed 200: 200; delivered after 1")
		}
	})
}

// Jobs that were in flight alongside a job that crashes the node still finish. Jobs that were in flight during two crashes run one
// at a time, while all other jobs continue normally.
func TestOtherJobsSurviveAJobThatCrashesTheNode(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Answer(func(r nodetest.Request) nodetest.Reply {
			switch r.Path {
			case "/poison":
				<-time.After(time.Second)
				s.Node.Kill(nodetest.ProcessDeath)
			case "/slow":
				return nodetest.Text("done").Late(10 * time.Second)
			}
			return nodetest.Text("done")
		})
		slow := fixture.To(s.Target.URL("/slow"))
		innocent := []string{s.Submit(slow), s.Submit(slow, fixture.User("other"))}
		poison := s.Submit(fixture.To(s.Target.URL("/poison")))
		innocent = append(innocent, s.Submit(slow), s.Submit(slow, fixture.User("other")))
		for range 2 {
			s.Until(time.Minute, "killed", func() bool { return !s.Node.Running() })
			s.Node.Start()
		}
		start := time.Now()
		fixture.WantStory(t, s.Settled(s.Submit(fixture.User("new"))), "completed 200: 200; delivered after 1")
		if waited := time.Since(start); waited > 5*time.Second {
			t.Errorf("a new job waited %v for them", waited)
		}
		s.Until(time.Minute, "killed", func() bool { return !s.Node.Running() })
		s.Node.Start()
		fixture.WantStory(t, s.Settled(poison), "failed 0: crashed_worker crashed_worker crashed_worker; delivered after 1")
		for _, id := range innocent {
			j := s.Settled(id)
			if j.Status != job.Completed || len(j.Attempts) > 4 || j.Webhook.State != job.WebhookDelivered {
				t.Errorf("a job beside it went %s", fixture.Story(j))
			}
		}
	}, fixture.Takes(100, 10))
}

// A job without retries is not attempted again after a crash interrupted its only attempt.
func TestJobWithoutRetriesIsNotRepeatedAfterACrash(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Answer(func(nodetest.Request) nodetest.Reply {
			<-time.After(time.Second)
			s.Node.Kill(nodetest.ProcessDeath)
			return nodetest.Text("done")
		})
		id := s.Submit(retries(0))
		s.Until(time.Minute, "killed", func() bool { return !s.Node.Running() })
		s.Node.Start()
		fixture.WantStory(t, s.Settled(id), "failed 0: crashed_worker; delivered after 1")
		if n := len(s.Target.Requests()); n != 1 {
			t.Errorf("the target saw %d requests", n)
		}
	})
}

// The node crashes repeatedly at arbitrary moments under many tenants' jobs. Every job that was acknowledged durably enough for
// those crashes finishes and is delivered.
func TestJobsSurviveRepeatedCrashes(t *testing.T) {
	for mode, c := range map[string]struct {
		edit func(*node.Config)
		by   []nodetest.Death
	}{
		"flush": {func(c *node.Config) { fixture.Takes(20, 3)(c); fixture.Flushed(c) }, fixture.Deaths()[:1]},
		"sync":  {fixture.Takes(20, 3), fixture.Deaths()},
	} {
		for seed := range uint64(2) {
			t.Run(fmt.Sprint(mode, ", seed ", seed), func(t *testing.T) {
				t.Parallel()
				fixture.Play(t, func(t *testing.T, s *fixture.Stage) { dieOften(t, s, c.by, rand.New(rand.NewPCG(seed, 0))) }, c.edit)
			})
		}
	}
}

func dieOften(t *testing.T, s *fixture.Stage, by []nodetest.Death, random *rand.Rand) {
	t.Helper()
	fails := random.Perm(1000)
	s.Target.Answer(func(r nodetest.Request) nodetest.Reply {
		reply := nodetest.Text("done").Late(time.Duration(fails[r.N%1000]) * time.Millisecond)
		if fails[r.N%1000]%5 == 0 {
			reply = nodetest.Status(503)
		}
		return reply
	})
	const deathsInAll = 8
	subs, ids := make([]client.Submission, 80), make([]string, 80)
	next := 0
	for range deathsInAll {
		for range len(subs) / deathsInAll {
			subs[next] = s.Submission(fixture.User(fmt.Sprint("user-", next%7)), retries(30))
			ids[next], _ = submitUntilAccepted(s, subs[next])
			next++
		}
		<-time.After(time.Duration(random.IntN(3000)) * time.Millisecond)
		s.Node.Kill(by[random.IntN(len(by))])
		<-time.After(time.Duration(random.IntN(3000)) * time.Millisecond)
		s.Node.Start()
	}
	s.Node.WaitIdle()
	all := s.Receiver.Deliveries()
	of := map[string][]nodetest.Delivery{}
	for _, d := range all {
		of[d.Message.JobID] = append(of[d.Message.JobID], d)
	}
	for i, id := range ids {
		j := s.Get(id)
		unlucky := strings.Count(fixture.Story(j), string(job.CrashedWorker)) == 3 // three crashes may hit one job
		if j.Status != job.Completed && !unlucky || j.Webhook.State != job.WebhookDelivered || len(of[id]) == 0 {
			t.Errorf("job %d went %s and was delivered %d times", i, fixture.Story(j), len(of[id]))
		}
		for _, d := range of[id] {
			if d.Message.Status != j.Status || d.ID != of[id][0].ID {
				t.Errorf("job %d was delivered as %+v", i, d)
			}
		}
	}
	if extra := len(all) - len(ids); extra > deathsInAll*3 {
		t.Errorf("%d deliveries for %d jobs", len(all), len(ids))
	}
}
