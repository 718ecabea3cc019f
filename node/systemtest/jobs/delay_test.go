package jobs_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// wantFirstRequestAt checks that the target's first request came at due, or within a second after it.
func wantFirstRequestAt(s *fixture.Stage, due time.Time) {
	s.T.Helper()
	s.Until(time.Until(due)+time.Minute, "the first request", func() bool { return s.Calls() > 0 })
	if late := s.Target.Requests()[0].At.Sub(due.Truncate(time.Millisecond)); late < 0 || late > time.Second {
		s.T.Errorf("the first request came %v after the job was due", late)
	}
}

func TestDelayedJobWaitsUntilItIsDue(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		due := time.Now().Add(2 * time.Minute)
		id := s.Submit(func(sub *client.Submission) { sub.ExecuteAfter = due.UnixMilli() })
		j := s.Get(id)
		want := client.Waiting{For: "delay", ETAMS: 120_000, Since: j.CreatedAt}
		if j.ExecuteAfter != due.UnixMilli() || j.Waiting == nil || *j.Waiting != want {
			t.Errorf("the job is %+v and waits for %+v", j, j.Waiting)
		}
		if last := watch(s, id); last.Name != "completed" {
			t.Errorf("the stream ended with %+v", last)
		}
		wantFirstRequestAt(s, due)
	})
}

func TestQueuedLifetimeStartsWhenAJobIsDue(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Override("POST", "/targets/target.test/pause", "")
		id := s.Submit(fixture.DelayedBy(2 * time.Minute))
		<-time.After(179 * time.Second)
		if j := s.Get(id); j.Status != job.Queued || j.Waiting.Position != 1 {
			t.Errorf("59 s after it was due, the job is %s", fixture.Story(j))
		}
		<-time.After(2 * time.Second)
		if j := s.Get(id); j.Reason != string(job.DeadlineExceeded) {
			t.Errorf("61 s after it was due, the job is %s", fixture.Story(j))
		}
	}, func(c *node.Config) { c.QueuedTTLSeconds = 60 })
}

func TestDelayedJobsAreOutsideTheBacklogAndPacedWhenDue(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		for range 20 {
			s.Submit(fixture.DelayedBy(time.Minute))
		}
		for _, when := range []string{"before", "after"} {
			health, err := s.Node.Client().Health(t.Context())
			if delayed := s.Node.Gauge("aquifer_delayed_jobs"); err != nil || delayed != 20 || health.Queues.Backlog != 0 {
				t.Errorf("%s the restart: %v delayed, %+v, %v", when, delayed, health.Queues, err)
			}
			s.Node.Kill(nodetest.ProcessDeath)
			s.Node.Start()
		}
		s.Settled(s.Submit())
		s.Until(2*time.Minute, "all requests", func() bool { return s.Calls() == 21 })
		if sent := s.Target.Requests(); sent[20].At.Sub(sent[1].At) < 9*time.Second {
			t.Errorf("20 jobs at 2 rps took %v", sent[20].At.Sub(sent[1].At))
		}
	}, fixture.Takes(2, 10), func(c *node.Config) { c.Pacing.MaxPendingPerUpstream = 5 })
}

func TestDelayedJobIsDeduplicatedCancelledAndRedriven(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		due := time.Now().Add(30 * time.Second)
		sub := s.Submission(fixture.DelayedBy(30 * time.Second))
		first, err := s.Node.Client().Submit(t.Context(), sub)
		if again, _ := s.Node.Client().Submit(t.Context(), sub); err != nil || !again.Duplicate || again.JobID != first.JobID {
			t.Fatalf("submitted %+v, %v, and then %+v", first, err, again)
		}
		cancel(s, first.JobID)
		wantCancelled(s, first.JobID, "failed 0")
		if _, err := s.Node.Client().Redrive(t.Context(), first.JobID); err != nil {
			t.Fatal(err)
		}
		wantFirstRequestAt(s, due)
	})
}

func TestInvalidDelaysAreRejected(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		now := time.Now().UnixMilli()
		for fields, want := range map[string]string{
			`"delay_ms":-1`:              "delay_ms must be between 0 and 2592000000 (30 days), got -1",
			`"delay_ms":2592000001`:      "got 2592000001",
			`"delay_ms":"soon"`:          "delay_ms must be an integer",
			`"execute_after":1800000000`: "execute_after must be a Unix time in milliseconds, got 1800000000",
			fmt.Sprintf(`"execute_after":%d`, now+job.MaxDelayMS+1):  "at most 30 days ahead",
			fmt.Sprintf(`"execute_after":%d,"delay_ms":1`, now):      "exclude each other",
			fmt.Sprintf(`"execute_before":%d,"delay_ms":10`, now+10): "execute_before must be later",
		} {
			if status, body := s.Post(fixture.CallOf(s.Submission(), fields)); status != http.StatusBadRequest || !strings.Contains(body, want) {
				t.Errorf("%s: %d %s", fields, status, body)
			}
		}
		if r := call(s, fixture.DelayedBy(time.Second)); r.Status != http.StatusBadRequest || !strings.Contains(r.Body, "only at POST /jobs") {
			t.Errorf("/proxy: %d %s", r.Status, r.Body)
		}
		start := time.Now()
		s.Submit(func(sub *client.Submission) { sub.ExecuteAfter = now - 1000 }) // a time in the past is valid
		wantFirstRequestAt(s, start)
	})
}

func TestDelayedJobIsForwardedAndHandedOff(t *testing.T) {
	fixture.Pair(t, func(t *testing.T, r *fixture.Cluster, tenant string) {
		r.Node = r.Nodes[1]
		before, due := r.Calls(), time.Now().Add(2*time.Minute)
		id := r.Submit(fixture.User(tenant), fixture.DelayedBy(2*time.Minute))
		if r.Nodes[0].Gauge("aquifer_delayed_jobs") != 1 {
			t.Error("the owner does not have the job")
		}
		r.Nodes[0].Stop()
		if r.Node.Gauge("aquifer_delayed_jobs") != 1 {
			t.Error("the job was not handed off")
		}
		if j := r.Settled(id); j.Attempts[0].StartedAt < due.UnixMilli() || r.Calls() != before+1 {
			t.Errorf("the job was due at %d: %+v", due.UnixMilli(), j)
		}
	})
}
