package jobs_test

import (
	"errors"
	"io"
	"net/http"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// cancel cancels a job and checks the response.
func cancel(s *fixture.Stage, id string) client.Job {
	s.T.Helper()
	j, err := s.Node.Client().Cancel(s.T.Context(), id)
	if err != nil || j.JobID != id || j.Status != job.Failed || j.Reason != job.ReasonCancelled {
		s.T.Fatalf("cancel returned %+v, %v", j, err)
	}
	return j
}

// wantCancelled checks the history of a cancelled job, and that exactly one webhook reported the cancellation.
func wantCancelled(s *fixture.Stage, id, history string) {
	s.T.Helper()
	fixture.WantStory(s.T, s.Settled(id), history+"; delivered after 1")
	got := s.Receiver.Of(id)
	if len(got) != 1 || got[0].Message.Status != job.Failed || got[0].Message.Reason != job.ReasonCancelled {
		s.T.Errorf("the webhooks were %+v", got)
	}
}

func TestCancelledJobsNeverStart(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Override("POST", "/targets/target.test/pause", "")
		var ids []string
		for range 100 { // more than a tenant queue keeps in memory
			ids = append(ids, s.Submit())
		}
		cancelled := []string{ids[0], ids[30], ids[99]}
		for _, id := range cancelled {
			cancel(s, id)
		}
		s.Override("POST", "/targets/target.test/resume", "")
		s.Node.WaitIdle()
		for _, id := range cancelled {
			cancel(s, id)
			wantCancelled(s, id, "failed 0")
		}
		if s.Calls() != 97 {
			t.Errorf("the target got %d requests, want 97", s.Calls())
		}
	}, fixture.Takes(100, 10))
}

func TestCancelCutsAnOpenAttempt(t *testing.T) {
	for name, reply := range map[string]nodetest.Reply{
		"before the response": nodetest.Hang(), "during the body": nodetest.Text(strings.Repeat("x", 1000)).HangAfter(500),
	} {
		t.Run(name, func(t *testing.T) {
			fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
				s.Target.Reply(reply)
				id := s.Submit()
				events := s.Open(id)
				<-time.After(time.Second)
				if j := cancel(s, id); len(j.Attempts) != 1 || !j.Attempts[0].MaybeExecuted {
					t.Errorf("the attempts are %+v", j.Attempts)
				}
				rest := events.Rest()
				if got := fixture.EventNames(rest); !strings.HasSuffix(got, "dispatching failed") || !strings.Contains(rest[len(rest)-1].Data, `"cancelled"`) {
					t.Errorf("the stream sent %+v", rest)
				}
				wantCancelled(s, id, "failed 0: cancelled")
				s.Until(time.Second, "the connection is closed", func() bool { return s.Target.Open() == 0 })
			})
		})
	}
}

func TestCancelCutsARelayedStream(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Text(strings.Repeat("x", 1000)).With("Content-Type", "text/event-stream").HangAfter(500))
		resp := openProxy(s, fixture.CallOf(s.Submission()))
		defer func() { _ = resp.Body.Close() }()
		id := onlyJob(s).JobID
		cancel(s, id)
		if _, err := io.ReadAll(resp.Body); err == nil {
			t.Error("the client cannot tell that the response was cut")
		}
		wantCancelled(s, id, "failed 0: cancelled")
	})
}

func TestCancelEndsTheWaitForARetry(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Status(503).With("Retry-After", "20"))
		id := s.Submit()
		<-time.After(time.Second)
		cancel(s, id)
		<-time.After(time.Minute)
		wantCancelled(s, id, "failed 0: 503")
	})
}

func TestCancelOfAFinishedOrUnknownJob(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		id := s.Settled(s.Submit()).JobID
		status, _, body := s.Send("POST", "/jobs/"+id+"/cancel", nil, nil)
		if status != http.StatusConflict || !strings.Contains(body, `"status":"completed"`) {
			t.Errorf("a completed job: %d %s", status, body)
		}
		fixture.WantStory(t, s.Get(id), "completed 200: 200; delivered after 1")
		for _, unknown := range []string{"nonsense", id[:len(id)-6] + "000000"} {
			if _, err := s.Node.Client().Cancel(t.Context(), unknown); !fault.Is(err, fault.NotFound) {
				t.Errorf("job %s: %v", unknown, err)
			}
		}
	})
}

func TestCancelSurvivesACrash(t *testing.T) {
	for _, by := range fixture.Deaths() {
		t.Run(by.String(), func(t *testing.T) {
			fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
				s.Target.Reply(nodetest.Hang())
				s.Receiver.Stop()
				open, waiting := s.Submit(), s.Submit()
				<-time.After(time.Second)
				cancel(s, waiting)
				cancel(s, open)
				s.Node.Kill(by)
				s.Receiver.Start()
				s.Node.Start()
				s.Node.WaitIdle()
				for _, id := range []string{open, waiting} {
					if j := s.Get(id); j.Reason != job.ReasonCancelled || len(s.Receiver.Of(id)) != 1 {
						t.Errorf("after the restart: %s, reason %q, %d webhooks", fixture.Story(j), j.Reason, len(s.Receiver.Of(id)))
					}
				}
				if s.Calls() != 1 {
					t.Errorf("the target got %d requests", s.Calls())
				}
			}, fixture.Takes(100, 1))
		})
	}
}

func TestCancelIsNotAcknowledgedUnlessStored(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Override("POST", "/targets/target.test/pause", "")
		id := s.Submit()
		s.Node.MayFail, s.Node.KeepsWork = true, true
		s.Node.Disk.Break(syscall.EIO, syscall.EIO)
		if j, err := s.Node.Client().Cancel(t.Context(), id); err == nil {
			t.Errorf("cancel returned %+v", j)
		}
		if err := s.Node.Fallen(); err == nil {
			t.Error("the node stopped without an error")
		}
	})
}

func TestConcurrentCancelsThroughOtherNodes(t *testing.T) {
	fixture.RunCluster(t, "static", 3, func(t *testing.T, r *fixture.Cluster) {
		r.Target.Reply(nodetest.Hang())
		id := r.Submit(fixture.User(r.TenantOf(r.Nodes[2])))
		<-time.After(time.Second)
		var callers sync.WaitGroup
		var jobs [2]client.Job
		var errs [2]error
		for i := range jobs {
			c := r.Nodes[i].Client()
			callers.Go(func() { jobs[i], errs[i] = c.Cancel(t.Context(), id) })
		}
		callers.Wait()
		if err := errors.Join(errs[:]...); err != nil || !jobs[0].Status.Ended() || jobs[0].Attempts[0] != jobs[1].Attempts[0] {
			t.Errorf("the callers got %+v, %v", jobs, err)
		}
		wantCancelled(r.Stage, id, "failed 0: cancelled")
	})
}
