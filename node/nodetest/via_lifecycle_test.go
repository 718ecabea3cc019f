package nodetest_test

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

// streamHead starts a response of unknown length with one chunk. It announces the close with which nodetest.Raw ends, because the
// node might otherwise send its next request on that connection.
const streamHead = "HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\nConnection: close\r\nTransfer-Encoding: chunked\r\n\r\n5\r\nfirst\r\n"

// stalledStream sends one chunk and then nothing.
func stalledStream() nodetest.Reply {
	return nodetest.Raw(streamHead + "0\r\n\r\n").HangAfter(len(streamHead))
}

// checkHangUps checks that a client that hangs up cancels its job in each stage, and frees the target's connection.
func checkHangUps(t *testing.T, s *stage) {
	t.Helper()
	for _, reply := range []nodetest.Reply{nodetest.Hang(), stalledStream(), nodetest.Status(429).With("Retry-After", "20")} {
		before := len(s.target.Requests())
		s.target.Reply(reply)
		first, queued := s.startVia(), s.startVia()
		time.Sleep(5 * time.Second)
		queued.hangUp()
		time.Sleep(time.Second)
		first.hangUp()
		time.Sleep(time.Minute)
		if s.wantTargetRequests(before + 1); s.target.Open() != 0 {
			t.Error("the request to the target is still open")
		}
	}
}

func TestViaHangUpCancelsTheJob(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		checkHangUps(t, s)
		s.wantJobs(strings.Repeat("failed cancelled, ", 5) + "failed cancelled")
	}, route(0))
}

func TestViaStreamsAndAbortsABrokenStream(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		s.target.Reply(nodetest.Raw(streamHead + "4\r\nlast\r\n0\r\n\r\n").Trickle(time.Second))
		s.startVia().want(t, 200, "firstlast")
		large := strings.Repeat("0123456789", 300_000)
		s.target.Reply(nodetest.Text(large))
		s.startVia().want(t, 200, large)
		s.target.Reply(nodetest.Raw(streamHead).Trickle(100 * time.Millisecond))
		if c := s.startVia().wait(); c.status != 200 || c.body != "first" || c.err == nil {
			t.Errorf("a broken stream gave %d %q, error %v", c.status, c.body, c.err)
		}
		s.wantTargetRequests(3)
	}, route(0), func(c *node.Config) { c.MaxResponseBytes, c.Targets.Default.Timeout = 1<<20, time.Hour })
}

func TestViaReportsACancelledJob(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		s.target.Reply(nodetest.Hang())
		calls := []*viaCall{s.startVia(), s.startVia()}
		time.Sleep(2 * time.Second)
		for i, id := range s.jobIDs() { // the waiting job comes first
			if _, err := s.node.Client().Cancel(t.Context(), id); err != nil {
				t.Fatal(err)
			}
			if c := calls[1-i].want(t, 409, "cancelled"); c.header.Get("X-Should-Retry") != "false" || c.id() != id {
				t.Errorf("got %v", c.header)
			}
		}
		s.target.Reply(nodetest.Text("done"))
		status, _, _ := s.send(http.MethodPost, "/jobs/"+calls[1].id()+"/redrive", nil, nil)
		s.node.WaitIdle()
		if s.wantJobs("failed cancelled, failed cancelled, completed"); status != 201 {
			t.Errorf("the redrive got %d", status)
		}
	}, route(0))
}

func TestViaRestartCancelsTheJobsOfWaitingClients(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		s.target.Reply(nodetest.Hang(), nodetest.Text("done"))
		for range 100 {
			s.startVia()
		}
		s.startVia("Idempotency-Key", "k")
		time.Sleep(time.Second)
		s.node.Kill(nodetest.ProcessDeath)
		s.node.Start()
		if c := s.startVia("Idempotency-Key", "k").want(t, 200, "done"); c.took > 3*time.Second {
			t.Errorf("the repeat waited %v behind cancelled jobs", c.took)
		}
		s.node.WaitIdle()
		s.wantTargetRequests(2)
	}, route(0), takes(1, 1), synced)
}

// The worker is the only guard for the jobs of a route that no longer exists.
func TestViaNeverSendsAnAttachedJobWithoutItsClient(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		s.target.Reply(nodetest.Hang())
		s.startVia()
		s.startVia()
		time.Sleep(time.Second)
		s.node.Kill(nodetest.ProcessDeath)
		s.node.Configure(func(c *node.Config) { c.Routes = nil })
		s.node.Start()
		s.node.WaitIdle()
		s.wantTargetRequests(1)
		s.wantJobs("failed cancelled, failed cancelled")
	}, route(0), synced)
}

func TestViaShutdownRejectsWaitingRequestsAndFinishesTheOthers(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		s.target.Reply(nodetest.Text("done").Late(5 * time.Second))
		first, second := s.startVia(), s.startVia("Idempotency-Key", "k")
		s.node.Stop()
		first.want(t, 200, "done")
		if second.want(t, 503, "draining"); second.took.Round(time.Second) != 5*time.Second || second.header.Get("Retry-After") != "5" {
			t.Errorf("rejected after %v with %v", second.took, second.header)
		}
		s.node.Start()
		s.wantJobs("completed")
	}, route(0))
}

func TestViaRepeatJoinsTheFirstJob(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		s.target.Reply(nodetest.Status(201).Body("done").With("X-Own", "1").Late(10 * time.Second))
		s.startVia() // occupies the target for 10 s
		first := s.startVia("Idempotency-Key", "k", "X-Stainless-Retry-Count", "0")
		first.hangUp()
		whileQueued := s.startVia("Idempotency-Key", "k", "X-Stainless-Retry-Count", "1")
		alsoQueued := s.startVia("Idempotency-Key", "k")
		time.Sleep(15 * time.Second)
		whileInFlight := s.startVia("Idempotency-Key", "k").wait()
		afterwards := s.startVia("Idempotency-Key", "k")
		for _, c := range []*viaCall{whileQueued, alsoQueued, whileInFlight, afterwards} {
			if c.want(t, 201, "done"); c.id() != afterwards.id() || c.header.Get("X-Own") != "1" {
				t.Errorf("got %v", c.header)
			}
		}
		if afterwards.header.Get("Idempotent-Replayed") != "true" || s.target.Requests()[1].Header.Get("Idempotency-Key") != "k" {
			t.Errorf("the client got %v, and the target %v", afterwards.header, s.target.Requests()[1].Header)
		}
		s.wantTargetRequests(2)
	}, route(0), func(c *node.Config) { c.IdempotencyStrict = true })
}

func TestViaReplaysOnlyTheSameRequest(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		ann := []string{"Idempotency-Key", "k", "X-Aqueduct-User-ID", "ann", "Authorization", "Bearer one"}
		s.target.Reply(nodetest.Text(strings.Repeat("x", 100_000)))
		s.startVia(ann...).want(t, 200, "x")
		s.startVia(ann...).wantBody(t, strings.Repeat("x", 100_000))
		s.startViaRequest("POST", "/via/api/chat", "other", ann...).want(t, 422, "different request")
		s.startVia(append(ann[:4:4], "Authorization", "Bearer two")...).want(t, 422, "different request")
		s.wantTargetRequests(1)
		s.startVia(ann[:2]...).want(t, 200, "x") // another user
	}, route(0))
}

func TestViaKeepsAKeyOnlyIfTheRequestMayHaveRun(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		s.target.Stop()
		s.startVia("Idempotency-Key", "k").want(t, 502, "connect_refused")
		s.target.Start()
		s.target.Reply(nodetest.Status(429).Body(`{"error":{"code":"insufficient_quota"}}`), nodetest.Reset(), nodetest.Text("done"))
		s.startVia("Idempotency-Key", "k").want(t, 429, "insufficient_quota")
		for range 2 {
			s.startVia("Idempotency-Key", "k").want(t, 502, `"maybe_executed":true`)
		}
		s.wantTargetRequests(2)
	}, route(0))
}
