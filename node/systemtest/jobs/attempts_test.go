package jobs_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// The response to a timed-out attempt arrives while the next attempt is in flight. The next attempt decides the job.
func TestLateResponseDoesNotDecideTheJob(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Text("too late").Late(32*time.Second), nodetest.Status(500).Late(5*time.Second))
		id := s.Submit(retries(1), fixture.Timeout(30*time.Second))
		j := s.Settled(id)
		fixture.WantStory(t, j, "failed 500: timeout 500; delivered after 1")
		calls := s.Target.Requests()
		if len(calls) != 2 || !calls[0].AnsweredAt.After(calls[1].At) {
			t.Errorf("the scene was not as meant: %+v", calls)
		}
		if d := s.Receiver.Of(id); len(d) != 1 || d[0].Message.Status != "failed" {
			t.Errorf("delivered %+v", d)
		}
	}, fixture.Takes(10, 4))
}

// An attempt without a timeout lasts as long as its connection. It is never repeated, and it occupies its slot throughout.
func TestAttemptWithoutTimeoutIsNeverRepeated(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Text("done").Late(9*time.Hour), nodetest.Text("done"))
		long := s.Submit(fixture.Timeout(0))
		next := s.Submit()
		j := s.Settled(long)
		fixture.WantStory(t, j, "completed 200: 200; delivered after 1")
		if took := j.Attempts[0].DurationMS; took != (9 * time.Hour).Milliseconds() {
			t.Errorf("the attempt took %d ms", took)
		}
		fixture.WantStory(t, s.Settled(next), "completed 200: 200; delivered after 1")
		if calls := s.Target.Requests(); len(calls) != 2 || s.Target.MostOpen() != 1 {
			t.Errorf("the target saw %d requests, %d at a time", len(calls), s.Target.MostOpen())
		}
	})
}

// proveKeepAlive sends two GETs on one connection, after which the node also reuses connections for POSTs.
func proveKeepAlive(s *fixture.Stage) {
	for range 2 {
		s.Ended(s.Submit(fixture.NoWebhook, func(sub *client.Submission) { sub.Method = "GET" }))
	}
}

// The target closes a reused connection just as the next request is written. The node cannot know whether the request was read, so
// it counts the attempt, marks it as maybe executed and retries with the whole body.
func TestConnectionClosedDuringARequestIsRetried(t *testing.T) {
	for _, size := range []int{0, 100, 500_000} {
		t.Run(fmt.Sprint(size, " bytes"), func(t *testing.T) {
			fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
				body := []byte(strings.Repeat("x", size))
				s.Target.Reply(nodetest.Text("one"), nodetest.Text("two").CloseOnNext(), nodetest.Text("three"))
				proveKeepAlive(s)
				j := s.Settled(s.Submit(func(sub *client.Submission) { sub.Body = body }))
				fixture.WantStory(t, j, "completed 200: conn_closed_before_response 200; delivered after 1")
				if !j.Attempts[0].MaybeExecuted || j.Attempts[1].MaybeExecuted {
					t.Errorf("attempts %+v", j.Attempts)
				}
				if calls := s.Target.Requests(); len(calls) != 3 || string(calls[2].Body) != string(body) {
					t.Errorf("the target read %d requests, the last with %d bytes", len(calls), len(calls[len(calls)-1].Body))
				}
			})
		})
	}
}

// Idle connections that the target has closed do not cost an attempt.
func TestClosedIdleConnectionCostsNoAttempt(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		proveKeepAlive(s)
		s.Target.CloseIdle()
		<-time.After(time.Second)
		fixture.WantStory(t, s.Settled(s.Submit()), "completed 200: 200; delivered after 1")
		if calls := s.Target.Requests(); len(calls) != 3 || calls[2].Conn != 2 {
			t.Errorf("the target saw %+v", calls)
		}
	})
}

// All connections to a target go silent, and its DNS name moves. One attempt fails, and the next resolves the name again instead of
// using another dead connection.
func TestSilentConnectionsAreDroppedAfterADNSChange(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		proveKeepAlive(s)
		s.Target.Reply(nodetest.Text("warm").Late(time.Second))
		for range 3 {
			s.Submit()
		}
		s.Node.WaitIdle()
		if n := s.Target.MostOpen(); n != 3 {
			t.Fatalf("%d connections are warm", n)
		}
		s.Net.Cut(s.Node.Machine, s.Target.Machine)
		moved := s.Add(nodetest.NewServer(s.Net.Machine("other.test"), "80"))
		s.Net.Point("target.test", moved.Machine)

		fixture.WantStory(t, s.Settled(s.Submit(fixture.Timeout(10*time.Second))), "completed 200: timeout 200; delivered after 1")
		if n := len(moved.Requests()); n != 1 {
			t.Errorf("the new machine saw %d requests", n)
		}
		s.Net.Heal(s.Node.Machine, s.Target.Machine)
	}, fixture.Takes(10, 4))
}

// An unreachable target is retried until the attempts run out. The error class gives the cause.
func TestUnreachableTargetsReportTheirErrorClass(t *testing.T) {
	for name, c := range map[string]struct {
		arrange func(s *fixture.Stage)
		want    string
	}{
		"nobody listens": {func(s *fixture.Stage) { s.Target.Stop() }, "failed 0: connect_refused connect_refused; delivered after 1"},
		"no such name":   {func(s *fixture.Stage) { s.Target.Address = "nobody.test:80" }, "failed 0: dns dns; delivered after 1"},
		"no answer": {
			func(s *fixture.Stage) { s.Net.Cut(s.Node.Machine, s.Target.Machine) },
			"failed 0: connect_timeout connect_timeout; delivered after 1",
		},
	} {
		t.Run(name, func(t *testing.T) {
			fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
				c.arrange(s)
				fixture.WantStory(t, s.Settled(s.Submit(retries(1))), c.want)
			})
		})
	}
}

// retries sets how often a job is retried.
func retries(n int) func(*client.Submission) {
	return func(sub *client.Submission) { sub.MaxRetries = &n }
}
