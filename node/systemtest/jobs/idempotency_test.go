package jobs_test

import (
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// Fifty concurrent submissions with one key create one job.
func TestConcurrentSubmissionsCreateOneJob(t *testing.T) {
	for name, mode := range map[string]func(*node.Config){"flush": fixture.Flushed, "sync": fixture.Defaults} {
		t.Run(name, func(t *testing.T) {
			fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
				var all sync.WaitGroup
				sub, got, errs := s.Submission(), make([]client.Receipt, 50), make([]error, 50)
				for i := range got {
					all.Go(func() { got[i], errs[i] = s.Node.Client().Submit(t.Context(), sub) })
				}
				all.Wait()
				if err := errors.Join(errs...); err != nil {
					t.Fatal(err)
				}
				fresh := 0
				for _, r := range got {
					if !r.Duplicate {
						fresh++
					}
					if r.JobID != got[0].JobID || r.PayloadMismatch {
						t.Errorf("receipt %+v beside %+v", r, got[0])
					}
				}
				fixture.WantStory(t, s.Settled(got[0].JobID), "completed 200: 200; delivered after 1")
				if calls := len(s.Target.Requests()); fresh != 1 || calls != 1 {
					t.Errorf("%d responses say that the job is new, the target saw %d requests", fresh, calls)
				}
			}, mode)
		})
	}
}

// A different payload under a known key does not change the job. The node reports the mismatch, or rejects the request in strict
// mode.
func TestPayloadMismatchUnderAKnownKey(t *testing.T) {
	first := func(sub *client.Submission) { sub.Body = []byte(`{"a":1}`) }
	for name, other := range map[string]func(*client.Submission){
		"other body":   func(sub *client.Submission) { sub.Body = []byte(`{"a":2}`) },
		"other header": func(sub *client.Submission) { sub.Headers = map[string]string{"X-A": "b"} },
		"other method": func(sub *client.Submission) { sub.Method = "PUT" },
	} {
		t.Run(name, func(t *testing.T) {
			sameKey := func(sub *client.Submission) { sub.IdempotentKey = "the key" }
			fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
				id := s.Submit(first, sameKey)
				got, err := s.Node.Client().Submit(t.Context(), s.Submission(first, sameKey, other))
				if err != nil || got.JobID != id || !got.Duplicate || !got.PayloadMismatch {
					t.Errorf("got %+v, %v, want a mismatch with %s", got, err, id)
				}
				s.Settled(id)
				if seen := s.Target.Requests(); len(seen) != 1 || string(seen[0].Body) != `{"a":1}` {
					t.Errorf("the target saw %+v", seen)
				}
				if got, err = s.Node.Client().Submit(t.Context(), s.Submission(first, sameKey)); err != nil || got.PayloadMismatch || got.Status != job.Completed {
					t.Errorf("the same again: %+v, %v", got, err)
				}
			})
			fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
				id := s.Submit(first, sameKey)
				_, err := s.Node.Client().Submit(t.Context(), s.Submission(first, sameKey, other))
				var refused *client.Error
				if !errors.As(err, &refused) || refused.Status != 422 || !fault.Is(err, fault.Mismatch) || !strings.Contains(err.Error(), `"the key"`) {
					t.Errorf("a strict node: %v", err)
				}
				fixture.WantStory(t, s.Settled(id), "completed 200: 200; delivered after 1")
			}, func(c *node.Config) { c.IdempotencyStrict = true })
		})
	}
}

// A key becomes free when its job expires, and not before.
func TestKeyLivesAsLongAsItsJob(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Hang())
		sub := s.Submission(retries(-1), fixture.Timeout(time.Hour))
		first, err := s.Node.Client().Submit(t.Context(), sub)
		if err != nil {
			t.Fatal(err)
		}
		duplicate := func(want bool) {
			t.Helper()
			got, err := s.Node.Client().Submit(t.Context(), sub)
			if err != nil || got.Duplicate != want || (got.JobID == first.JobID) != want {
				t.Errorf("at %v: %+v, %v", time.Now(), got, err)
			}
		}
		<-time.After(23 * time.Hour) // longer than the retention of any finished job
		duplicate(true)
		s.Target.Reply(nodetest.Text("at last"))
		tries := s.Settled(first.JobID).Attempts
		end := time.UnixMilli(tries[len(tries)-1].StartedAt)
		<-time.After(time.Until(end.Add(29 * time.Minute)))
		duplicate(true)
		<-time.After(time.Until(end.Add(31 * time.Minute)))
		duplicate(false)
	})
}

// A redrive is a new run with its own webhook deliveries.
func TestRedriveRunsTheJobAgain(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Text("first"), nodetest.Text("second"))
		first := s.Submit()
		s.Settled(first)
		got, err := s.Node.Client().Redrive(t.Context(), first)
		if err != nil || got.JobID == first || got.Duplicate || got.RedriveOf != first {
			t.Fatalf("redrive: %+v, %v", got, err)
		}
		again := s.Settled(got.JobID)
		fixture.WantStory(t, again, "completed 200: 200; delivered after 1")
		if again.RedriveOf != first || again.Result.Body != "second" {
			t.Errorf("rerun %+v", again)
		}
		calls := s.Target.Requests()
		if len(calls) != 2 || string(calls[1].Body) != string(calls[0].Body) ||
			calls[0].Header.Get("X-Aqueduct-Job-Id") != first || calls[1].Header.Get("X-Aqueduct-Job-Id") != got.JobID {
			t.Errorf("the target saw %+v", calls)
		}
		a, b := s.Receiver.Of(first), s.Receiver.Of(got.JobID)
		if len(a) != 1 || len(b) != 1 || a[0].ID == b[0].ID || a[0].ID == "" || a[0].Message.Body != "first" || b[0].Message.Body != "second" {
			t.Errorf("deliveries %+v and %+v", a, b)
		}
		// The rerun has taken over the key.
		dup, err := s.Node.Client().Submit(t.Context(), s.Submission(func(sub *client.Submission) { sub.IdempotentKey = "key-1" }))
		if err != nil || dup.JobID != got.JobID {
			t.Errorf("the key is that of %+v, %v", dup, err)
		}
	})
}

// An unfinished job cannot be redriven.
func TestRedriveOfAnUnfinishedJobIsRejected(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Text("late").Late(time.Minute))
		id := s.Submit()
		if _, err := s.Node.Client().Redrive(t.Context(), id); !fault.Is(err, fault.Conflict) {
			t.Errorf("redrive of a queued job: %v", err)
		}
		if err := s.Node.Client().RedriveWebhook(t.Context(), id); !fault.Is(err, fault.Conflict) {
			t.Errorf("redelivery for a queued job: %v", err)
		}
		fixture.WantStory(t, s.Settled(id), "completed 200: 200; delivered after 1")
		if n := len(s.Target.Requests()); n != 1 {
			t.Errorf("the target saw %d requests", n)
		}
	})
}
