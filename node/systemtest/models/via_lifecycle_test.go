package models_test

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// streamHead starts a response of unknown length with one chunk. It announces the close with which nodetest.Raw ends, because the
// node might otherwise send its next request on that connection.
const streamHead = "HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\nConnection: close\r\nTransfer-Encoding: chunked\r\n\r\n5\r\nfirst\r\n"

// stalledStream sends one chunk and then nothing.
func stalledStream() nodetest.Reply {
	return nodetest.Raw(streamHead + "0\r\n\r\n").HangAfter(len(streamHead))
}

// checkHangUps checks that a client that hangs up cancels its job in each stage, and frees the target's connection.
func checkHangUps(t *testing.T, s *fixture.Stage) {
	t.Helper()
	for _, reply := range []nodetest.Reply{nodetest.Hang(), stalledStream(), nodetest.Status(429).With("Retry-After", "20")} {
		before := len(s.Target.Requests())
		s.Target.Reply(reply)
		first, queued := s.StartVia(), s.StartVia()
		time.Sleep(5 * time.Second)
		queued.HangUp()
		time.Sleep(time.Second)
		first.HangUp()
		time.Sleep(time.Minute)
		if s.WantTargetRequests(before + 1); s.Target.Open() != 0 {
			t.Error("the request to the target is still open")
		}
	}
}

func TestViaHangUpCancelsTheJob(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		checkHangUps(t, s)
		s.WantJobs(strings.Repeat("failed cancelled, ", 5) + "failed cancelled")
	}, fixture.Route(0))
}

func TestViaStreamsAndAbortsABrokenStream(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Raw(streamHead + "4\r\nlast\r\n0\r\n\r\n").Trickle(time.Second))
		s.StartVia().Want(t, 200, "firstlast")
		large := strings.Repeat("0123456789", 300_000)
		s.Target.Reply(nodetest.Text(large))
		s.StartVia().Want(t, 200, large)
		s.Target.Reply(nodetest.Raw(streamHead).Trickle(100 * time.Millisecond))
		if c := s.StartVia().Wait(); c.Status != 200 || c.Body != "first" || c.Err == nil {
			t.Errorf("a broken stream gave %d %q, error %v", c.Status, c.Body, c.Err)
		}
		s.WantTargetRequests(3)
	}, fixture.Route(0), func(c *node.Config) { c.MaxResponseBytes, c.Targets.Default.Timeout = 1<<20, time.Hour })
}

func TestViaReportsACancelledJob(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Hang())
		calls := []*fixture.ViaCall{s.StartVia(), s.StartVia()}
		time.Sleep(2 * time.Second)
		for i, id := range s.JobIDs() { // the waiting job comes first
			if _, err := s.Node.Client().Cancel(t.Context(), id); err != nil {
				t.Fatal(err)
			}
			if c := calls[1-i].Want(t, 409, "cancelled"); c.Header.Get("X-Should-Retry") != "false" || c.ID() != id {
				t.Errorf("got %v", c.Header)
			}
		}
		s.Target.Reply(nodetest.Text("done"))
		status, _, _ := s.Send(http.MethodPost, "/jobs/"+calls[1].ID()+"/redrive", nil, nil)
		s.Node.WaitIdle()
		if s.WantJobs("failed cancelled, failed cancelled, completed"); status != 201 {
			t.Errorf("the redrive got %d", status)
		}
	}, fixture.Route(0))
}

func TestViaRestartCancelsTheJobsOfWaitingClients(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Hang(), nodetest.Text("done"))
		for range 100 {
			s.StartVia()
		}
		s.StartVia("Idempotency-Key", "k")
		time.Sleep(time.Second)
		s.Node.Kill(nodetest.ProcessDeath)
		s.Node.Start()
		if c := s.StartVia("Idempotency-Key", "k").Want(t, 200, "done"); c.Took > 3*time.Second {
			t.Errorf("the repeat waited %v behind cancelled jobs", c.Took)
		}
		s.Node.WaitIdle()
		s.WantTargetRequests(2)
	}, fixture.Route(0), fixture.Takes(1, 1))
}

// The worker is the only guard for the jobs of a route that no longer exists.
func TestViaNeverSendsAnAttachedJobWithoutItsClient(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Hang())
		s.StartVia()
		s.StartVia()
		time.Sleep(time.Second)
		s.Node.Kill(nodetest.ProcessDeath)
		s.Node.Configure(func(c *node.Config) { c.Routes = nil })
		s.Node.Start()
		s.Node.WaitIdle()
		s.WantTargetRequests(1)
		s.WantJobs("failed cancelled, failed cancelled")
	}, fixture.Route(0))
}

func TestViaShutdownRejectsWaitingRequestsAndFinishesTheOthers(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Text("done").Late(5 * time.Second))
		first, second := s.StartVia(), s.StartVia("Idempotency-Key", "k")
		s.Node.Stop()
		first.Want(t, 200, "done")
		if second.Want(t, 503, "draining"); second.Took.Round(time.Second) != 5*time.Second || second.Header.Get("Retry-After") != "5" {
			t.Errorf("rejected after %v with %v", second.Took, second.Header)
		}
		s.Node.Start()
		s.WantJobs("completed")
	}, fixture.Route(0))
}

func TestViaRepeatJoinsTheFirstJob(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Status(201).Body("done").With("X-Own", "1").Late(10 * time.Second))
		s.StartVia() // occupies the target for 10 s
		first := s.StartVia("Idempotency-Key", "k", "X-Stainless-Retry-Count", "0")
		first.HangUp()
		whileQueued := s.StartVia("Idempotency-Key", "k", "X-Stainless-Retry-Count", "1")
		alsoQueued := s.StartVia("Idempotency-Key", "k")
		time.Sleep(15 * time.Second)
		whileInFlight := s.StartVia("Idempotency-Key", "k").Wait()
		afterwards := s.StartVia("Idempotency-Key", "k")
		for _, c := range []*fixture.ViaCall{whileQueued, alsoQueued, whileInFlight, afterwards} {
			if c.Want(t, 201, "done"); c.ID() != afterwards.ID() || c.Header.Get("X-Own") != "1" {
				t.Errorf("got %v", c.Header)
			}
		}
		if afterwards.Header.Get("Idempotent-Replayed") != "true" || s.Target.Requests()[1].Header.Get("Idempotency-Key") != "k" {
			t.Errorf("the client got %v, and the target %v", afterwards.Header, s.Target.Requests()[1].Header)
		}
		s.WantTargetRequests(2)
	}, fixture.Route(0), func(c *node.Config) { c.IdempotencyStrict = true })
}

func TestViaReplaysOnlyTheSameRequest(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		ann := []string{"Idempotency-Key", "k", "X-Aqueduct-User-ID", "ann", "Authorization", "Bearer one"}
		s.Target.Reply(nodetest.Text(strings.Repeat("x", 100_000)))
		s.StartVia(ann...).Want(t, 200, "x")
		s.StartVia(ann...).WantBody(t, strings.Repeat("x", 100_000))
		s.StartViaRequest("POST", "/via/api/chat", "other", ann...).Want(t, 422, "different request")
		s.StartVia(append(ann[:4:4], "Authorization", "Bearer two")...).Want(t, 422, "different request")
		s.WantTargetRequests(1)
		s.StartVia(ann[:2]...).Want(t, 200, "x") // another user
	}, fixture.Route(0))
}

func TestViaKeepsAKeyOnlyIfTheRequestMayHaveRun(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Stop()
		s.StartVia("Idempotency-Key", "k").Want(t, 502, "connect_refused")
		s.Target.Start()
		s.Target.Reply(nodetest.Status(429).Body(`{"error":{"code":"insufficient_quota"}}`), nodetest.Reset(), nodetest.Text("done"))
		s.StartVia("Idempotency-Key", "k").Want(t, 429, "insufficient_quota")
		for range 2 {
			s.StartVia("Idempotency-Key", "k").Want(t, 502, `"maybe_executed":true`)
		}
		s.WantTargetRequests(2)
	}, fixture.Route(0))
}
