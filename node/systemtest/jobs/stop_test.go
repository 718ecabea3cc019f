package jobs_test

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// A stopping node reports that it is stopping, rejects new jobs, finishes its backlog and exits.
func TestStopFinishesTheBacklog(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Text("done").Late(4 * time.Second))
		var ids []string
		for range 4 {
			ids = append(ids, s.Submit())
		}
		st := s.Open(ids[3])
		defer st.Close()
		<-time.After(time.Second)
		start := time.Now()
		s.Node.Leave()
		<-time.After(100 * time.Millisecond)

		_, err := s.Node.Client().Submit(t.Context(), s.Submission())
		var refused *client.Error
		if !errors.As(err, &refused) || refused.Status != http.StatusServiceUnavailable || !fault.Is(err, fault.Draining) || refused.Fault.RetryAfter < time.Second {
			t.Errorf("submit to a node that stops: %v", err)
		}
		if err := s.Node.Client().Ready(t.Context()); !fault.Is(err, fault.Draining) {
			t.Errorf("ready: %v", err)
		}
		if h, err := s.Node.Client().Health(t.Context()); err != nil || h.Status != "draining" {
			t.Errorf("health: %+v, %v", h, err)
		}
		if took := s.Node.Left(start); took < 7*time.Second || took > 9*time.Second {
			t.Errorf("stopping took %v, want the time of two calls after another", took)
		}
		if got := fixture.EventNames(st.Rest()); !strings.HasSuffix(got, "dispatching completed") {
			t.Errorf("the stream sent %q", got)
		}
		if n := len(s.Target.Requests()); n != 4 {
			t.Errorf("the target saw %d requests", n)
		}
		s.Node.Start()
		for i, id := range ids {
			want := "completed 200: 200; delivered after 1"
			if i == 3 {
				want = "completed 200: 200; skipped"
			}
			fixture.WantStory(t, s.Get(id), want)
		}
	}, fixture.Takes(100, 2))
}

// A shutdown does not wait for retry backoffs. The next process runs each retry when it is due.
func TestStopDoesNotWaitForBackoffs(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Status(503).With("Retry-After", "600"), nodetest.Text("done"))
		s.Receiver.Reply(nodetest.Status(503).With("Retry-After", "700"), nodetest.Status(200))
		call := s.Submit()
		s.Until(time.Minute, "tried", func() bool { return len(s.Target.Requests()) == 1 })
		delivery := s.Submit(func(sub *client.Submission) { sub.UserID = "other" })
		s.Until(time.Minute, "delivery tried", func() bool { return len(s.Receiver.Requests()) == 1 })

		s.Node.KeepsWork = true
		if took := s.Node.Stop(); took > time.Second {
			t.Errorf("stopping took %v", took)
		}
		<-time.After(time.Minute)
		s.Node.KeepsWork = false
		s.Node.Start()
		fixture.WantStory(t, s.Settled(call), "completed 200: 503 200; delivered after 1")
		fixture.WantStory(t, s.Settled(delivery), "completed 200: 200; delivered after 2")
		calls := s.Target.Requests()
		if wait := calls[2].At.Sub(calls[0].At); wait < 600*time.Second || wait > 602*time.Second {
			t.Errorf("the retry came after %v", wait)
		}
		hooks := s.Receiver.Of(delivery)
		if wait := hooks[1].At.Sub(hooks[0].At); wait < 700*time.Second || wait > 702*time.Second {
			t.Errorf("the delivery was repeated after %v", wait)
		}
	})
}

// A shutdown does not wait for jobs that cannot start before its deadline, such as those of a paused target or a throttled tenant.
// It does wait for attempts in flight and for jobs that only wait for the rate limit.
func TestStopDoesNotWaitForPausedOrThrottledJobs(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Answer(func(r nodetest.Request) nodetest.Reply {
			switch r.Header.Get("X-Tenant") {
			case "told":
				return nodetest.Status(503).With("Retry-After", "600")
			case "slow":
				return nodetest.Text("done").Late(2 * time.Second)
			default:
				return nodetest.Text("done")
			}
		})
		s.Submit(fixture.Labelled("told", 0))
		s.Until(time.Minute, "tried", func() bool { return len(s.Target.Requests()) == 1 })
		s.Submit(fixture.Labelled("told", 1))
		for i := range 5 {
			s.Submit(fixture.Labelled("paced", i))
		}
		s.Node.KeepsWork = true
		if took := s.Node.Stop(); took < time.Second || took > 4*time.Second {
			t.Errorf("stopping took %v beside a tenant that is held back, want the time of 5 calls", took)
		}
		if n := s.Calls(); n != 6 {
			t.Errorf("%d calls", n)
		}
		s.Node.Start()
		s.Submit(fixture.Labelled("slow", 0))
		s.Until(time.Minute, "under way", func() bool { return s.Calls() == 8 }) // and the tenant's second request
		s.Override(http.MethodPost, "/targets/target.test/pause", "")
		s.Submit(fixture.Labelled("paced", 5))
		if took := s.Node.Stop(); took < time.Second || took > 3*time.Second {
			t.Errorf("stopping took %v beside a paused target, want the time of the open call", took)
		}
		if n := s.Calls(); n != 8 {
			t.Errorf("%d calls", n)
		}
	}, fixture.Takes(2, 1))
}

// A shutdown that reaches its deadline leaves the remaining jobs on disk and is not an error. The interrupted attempt counts and is
// retried. The next process runs the other jobs, and streams get a closing event and resume.
func TestStopAtTheDeadlineLeavesJobsOnDisk(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Hang())
		var ids []string
		for i := range 20 {
			ids = append(ids, s.Submit(fixture.User(fmt.Sprint("user-", i%3))))
		}
		st := s.Open(ids[0])
		defer st.Close()
		<-time.After(time.Second)
		s.Node.KeepsWork = true
		if took := s.Node.Stop(); took < 5*time.Second || took > 10*time.Second {
			t.Errorf("stopping took %v, want no more than its 10 s", took)
		}
		if got := fixture.EventNames(st.Rest()); !strings.HasPrefix(got, "queued dispatching") || !strings.HasSuffix(got, "closing") {
			t.Errorf("the stream sent %q", got)
		}
		s.Node.KeepsWork = false
		s.Target.Reply(nodetest.Text("done"))
		s.Node.Start()
		s.Node.WaitIdle()
		repeated := 0
		for _, id := range ids {
			switch got := fixture.Story(s.Get(id)); got {
			case "completed 200: 200; delivered after 1":
			case "completed 200: crashed_worker 200; delivered after 1":
				repeated++
			default:
				t.Errorf("job went %q", got)
			}
		}
		if repeated != 2 {
			t.Errorf("%d attempts were cut", repeated)
		}
	}, fixture.Takes(100, 2), func(c *node.Config) { c.ShutdownTimeoutSeconds = 10 })
}

// A node can be stopped during a shutdown, while idle, and right after it starts.
func TestStopOfAnIdleNode(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		for range 3 {
			if took := s.Node.Stop(); took != 500*time.Millisecond {
				t.Errorf("stopping took %v, want the time in which load balancers notice", took)
			}
			s.Node.Start()
		}
		id := s.Submit()
		s.Node.Stop()
		s.Node.Start()
		fixture.WantStory(t, s.Get(id), "completed 200: 200; delivered after 1")
	})
}

// The backlog survives a restart and continues at the same rate.
func TestRestartWithABacklog(t *testing.T) {
	t.Parallel()
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		for i := range 500 {
			s.Submit(fixture.Labelled(fmt.Sprint("tenant-", i%5), i/5))
		}
		s.Node.KeepsWork = true
		s.Node.Stop()
		s.Node.KeepsWork = false
		done := len(s.Target.Requests())
		if done < 20 || done > 300 {
			t.Fatalf("%d calls were made before the stop", done)
		}
		s.Node.Start()
		if h, err := s.Node.Client().Health(t.Context()); err != nil || h.Queues.Backlog < int64(500-done-5) || h.Queues.Active != 5 {
			t.Errorf("health after %d calls: %+v, %v", done, h.Queues, err)
		}
		s.Node.WaitIdle()
		next := map[string]int{}
		for _, r := range s.Target.Requests() {
			tenant := r.Header.Get("X-Tenant")
			if got := r.Header.Get("X-N"); got != fmt.Sprint(next[tenant]) {
				t.Fatalf("%s was served job %s, want %d", tenant, got, next[tenant])
			}
			next[tenant]++
		}
		if n := len(s.Target.Requests()); n != 500 {
			t.Errorf("the target saw %d requests", n)
		}
	}, fixture.Takes(10, 1))
}

// A request that a stuck disk kept from being sent is not counted as sent, even if the disk recovers just before the shutdown ends.
func TestStopWhileTheDiskIsStuck(t *testing.T) {
	for _, after := range []time.Duration{time.Second, 4700 * time.Millisecond, 5500 * time.Millisecond} {
		t.Run(after.String(), func(t *testing.T) {
			fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
				var ids []string
				for range 60 {
					ids = append(ids, s.Submit(retries(0)))
				}
				time.Sleep(500 * time.Millisecond)
				moves := make(chan struct{})
				s.Node.Disk.Tap(func() { <-moves })
				time.Sleep(time.Second)
				time.AfterFunc(after, func() { close(moves) })
				s.Node.KeepsWork = true
				s.Node.Stop()
				s.Node.KeepsWork = false
				s.Node.Disk.Tap(nil)
				s.Node.Start()
				s.Node.WaitIdle()
				for _, id := range ids {
					if got := fixture.Story(s.Get(id)); got != "completed 200: 200; delivered after 1" {
						t.Errorf("job went %q", got)
					}
				}
			}, fixture.Takes(20, 100), func(c *node.Config) { c.ShutdownTimeoutSeconds = 6 })
		})
	}
}
