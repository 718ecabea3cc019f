package jobs_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// A /proxy request with a known key gets the job's stored response, or its event stream while the job is unfinished.
func TestProxyWithAKnownKey(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Text("do\xffne").Late(2 * time.Second))
		body := fixture.CallOf(s.Submission())
		first := make(chan fixture.Reply)
		go func() { first <- s.CallWith(body) }()
		<-time.After(time.Second)
		r := s.CallWith(body)
		if got := fixture.EventNames(r.Events()); got != "queued dispatching completed" {
			t.Errorf("during the attempt the stream sent %q", got)
		}
		if r := <-first; r.Body != "do\xffne" {
			t.Errorf("response: %+v", r)
		}
		r = s.CallWith(strings.Replace(body, "question", "another", 1))
		var known struct {
			JobID     string `json:"job_id"`
			Status    string
			Duplicate bool
			Mismatch  bool `json:"payload_mismatch"`
			Result    client.Result
		}
		if err := json.Unmarshal([]byte(r.Body), &known); err != nil || r.Status != 200 || known.Status != "completed" || !known.Duplicate || !known.Mismatch {
			t.Errorf("response: %+v", r)
		}
		if known.Result.ResponseStatus != 200 || known.Result.BodyEncoding != "base64" || known.Result.ContentType != "text/plain" {
			t.Errorf("the result is %+v", known.Result)
		}
		if s.Calls() != 1 || known.JobID != onlyJob(s).JobID {
			t.Errorf("%d calls", s.Calls())
		}
		s.Node.WaitIdle()
		if n := len(s.Receiver.Requests()); n != 0 {
			t.Errorf("%d deliveries", n)
		}
	})
}

// /proxy requests from two users with the same shared key are one job.
func TestProxyWithASharedKey(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Status(503), nodetest.Text("done").Late(5*time.Second))
		shared := func(sub *client.Submission) { sub.Scope, sub.IdempotentKey = "shared", "k" }
		first := make(chan fixture.Reply)
		a, b := fixture.CallOf(s.Submission(shared, fixture.User("a"))), fixture.CallOf(s.Submission(shared, fixture.User("b")))
		go func() { first <- s.CallWith(a) }()
		<-time.After(time.Second)
		follower := s.CallWith(b)
		leader := <-first
		if leader.Field("completed", "body") != `"done"` || follower.Field("completed", "body") != `"done"` || leader.ID() != follower.ID() {
			t.Errorf("got %s and %s", leader.Body, follower.Body)
		}
		if got := fixture.EventNames(follower.Events()); got != "queued dispatching completed" {
			t.Errorf("the follower got %q", got)
		}
	}, func(c *node.Config) { c.SharedIdempotencyEnabled = true })
}

// A direct-only job is discarded unless its attempt completes it.
func TestDirectOnlyJobIsDiscardedUnlessItCompletes(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Status(503).With("Retry-After", "1"), nodetest.Text("done"))
		sub := s.Submission()
		only := fixture.CallOf(sub, `"direct_only":true`)
		r := s.CallWith(only)
		if r.Status != 503 || !strings.Contains(r.Body, `"reason":"upstream_overloaded","upstream_status":503`) || r.Header.Get("Retry-After") == "" {
			t.Errorf("response: %+v", r)
		}
		if r := s.CallWith(only); r.Status != 503 || !strings.Contains(r.Body, `"reason":"domain_degraded","upstream_status":0`) {
			t.Errorf("with an open breaker: %+v", r)
		}
		for j := range s.Node.Client().List(t.Context(), client.Query{}) {
			t.Errorf("left %+v", j)
		}
		if n := len(s.Receiver.Requests()); n != 0 || s.Calls() != 1 {
			t.Errorf("%d deliveries, %d calls", n, s.Calls())
		}
		<-time.After(10 * time.Second)
		if r := s.CallWith(only); r.Status != 200 || r.Body != "done" {
			t.Errorf("when the target is well again: %+v", r)
		}
		fixture.WantStory(t, s.Settled(onlyJob(s).JobID), "completed 200: 200; skipped")
		sub.IdempotentKey, sub.ExecuteBefore = "late", 1
		if r := s.CallWith(fixture.CallOf(sub, `"direct_only":true`)); r.Status != 503 || !strings.Contains(r.Body, "execution_deadline_exceeded") {
			t.Errorf("too late: %+v", r)
		}
		if id := s.Submit(); id == "" || s.Settled(id).Status != "completed" {
			t.Error("the queue does not go on")
		}
	})
}

// A crash also discards a direct-only job. No client knows its ID, so it is not rerun.
func TestDirectOnlyJobIsDiscardedAfterACrash(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Text("late").Late(2*time.Second), nodetest.Text("done"))
		only := fixture.CallOf(s.Submission(), `"direct_only":true`)
		c := dial(s, s.Node, only)
		defer c.hangUp()
		<-time.After(time.Second)
		if r := s.CallWith(strings.Replace(only, `"direct_only":true`, `"_":0`, 1)); r.Status != 503 || r.Header.Get("Retry-After") != "1" {
			t.Errorf("meanwhile the key got %+v", r)
		}
		s.Node.Kill(nodetest.ProcessDeath)
		<-time.After(10 * time.Second)
		s.Node.Start()
		s.Node.WaitIdle()
		<-time.After(time.Second)
		for j := range s.Node.Client().List(t.Context(), client.Query{}) {
			t.Errorf("left %+v", j)
		}
		if n := len(s.Receiver.Requests()); n != 0 || s.Calls() != 1 {
			t.Errorf("%d deliveries, %d calls", n, s.Calls())
		}
	})
}

// A chunked request below the size limit is accepted, whether direct or queued. One above the limit is rejected.
func TestChunkedProxyRequestObeysTheSizeLimit(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		post := func(n int) fixture.Reply {
			body := fixture.CallOf(s.Submission(func(sub *client.Submission) { sub.Body = []byte(strings.Repeat("x", n)) }))
			var r fixture.Reply
			r.Status, r.Header, r.Body = s.Send(http.MethodPost, "/proxy", struct{ *strings.Reader }{strings.NewReader(body)}, nil)
			return r
		}
		if r := post(3 << 20); r.Status != http.StatusRequestEntityTooLarge || !strings.Contains(r.Body, `"limit_bytes":1048576`) {
			t.Errorf("3 MB: %+v", r)
		}
		s.Target.Reply(nodetest.Text("direct"), nodetest.Status(503), nodetest.Text("queued"))
		if r := post(900 << 10); r.Body != "direct" {
			t.Errorf("900 KB: %+v", r)
		}
		s.FellBack(post(900<<10), "upstream_overloaded", "proxy_fallback queued dispatching completed")
		for _, q := range s.Target.Requests() {
			if len(q.Body) != 900<<10 {
				t.Errorf("the target saw %d bytes", len(q.Body))
			}
		}
	})
}

// A full queue rejects a /proxy request that must be queued, but not one that is sent directly.
func TestFullQueueRejectsOnlyQueuedProxyRequests(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Text("slow").Late(2*time.Second), nodetest.Text("done"))
		s.Submit()
		r := call(s)
		if r.Status != 429 || !strings.Contains(r.Body, `"limit_reason":"upstream_queue","limit":1,"current":1`) || r.Header.Get("Retry-After") == "" ||
			r.Header.Get("X-Aqueduct-Upstream-Backlog") != "1" {
			t.Errorf("response: %+v", r)
		}
		s.Node.WaitIdle()
		if r := call(s); r.Body != "done" {
			t.Errorf("response: %+v", r)
		}
	}, func(c *node.Config) { c.Pacing.MaxPendingPerUpstream = 1 })
}

// A stopping node rejects new /proxy requests and completes the one in flight.
func TestProxyDuringShutdown(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Text("done").Late(2 * time.Second))
		open := make(chan fixture.Reply)
		body := fixture.CallOf(s.Submission())
		go func() { open <- s.CallWith(body) }()
		<-time.After(time.Second)
		start := time.Now()
		s.Node.Leave()
		<-time.After(time.Millisecond)
		r := call(s)
		if r.Status != 503 || r.Header.Get("X-Aqueduct-Node-State") != "draining" || r.Header.Get("Retry-After") == "" {
			t.Errorf("response: %+v", r)
		}
		if r := <-open; r.Body != "done" {
			t.Errorf("the open call got %+v", r)
		}
		if took := s.Node.Left(start); took > 5*time.Second {
			t.Errorf("stopping took %v", took)
		}
	})
}

// If a shutdown interrupts a direct attempt, the next process runs the job.
func TestProxyAttemptInterruptedByShutdownIsResumed(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Node.KeepsWork = true
		s.Target.Reply(nodetest.Text("never").Late(time.Hour), nodetest.Text("done"))
		open := make(chan fixture.Reply)
		body := fixture.CallOf(s.Submission())
		go func() { open <- s.CallWith(body) }()
		<-time.After(time.Second)
		s.Node.Stop()
		r := <-open
		if got := fixture.EventNames(r.Events()); got != "proxy_fallback queued retrying closing" {
			t.Errorf("the client got %q", got)
		}
		s.Node.KeepsWork = false
		s.Node.Start()
		fixture.WantStory(t, s.Settled(r.ID()), "completed 200: crashed_worker 200; delivered after 1")
	}, func(c *node.Config) { c.Proxy.DirectSeconds, c.ShutdownTimeoutSeconds = 600, 10 })
}

// Whichever node receives a /proxy request, the request, the response and the stream pass through the tenant's owner.
func TestProxyGoesThroughTheTenantsOwner(t *testing.T) {
	fixture.RunWithEachProvider(t, 3, func(t *testing.T, r *fixture.Cluster) {
		owner := map[string]string{}
		for i := range 18 {
			tenant := fmt.Sprint("user-", i%6)
			r.Node = r.Nodes[i%3]
			got := call(r.Stage, fixture.Labelled(tenant, i))
			if got.Status != 200 || got.Body != "" || got.Header.Get("X-Aquifer-Cluster-Owner") == "" {
				t.Fatalf("response: %+v", got)
			}
			if at := got.Header.Get("X-Aquifer-Cluster-Owner"); owner[tenant] != "" && owner[tenant] != at {
				t.Errorf("%s is owned by %s and %s", tenant, owner[tenant], at)
			} else {
				owner[tenant] = at
			}
		}
		for tenant, by := range r.Owners() {
			if len(by) != 1 || by[owner[tenant]] != 3 {
				t.Errorf("the calls of %s were made by %v", tenant, by)
			}
		}
		r.Target.Reply(nodetest.Status(503), nodetest.Text("done").Late(15*time.Second))
		got := call(r.Stage, fixture.User("streamed"))
		r.FellBack(got, "upstream_overloaded", "proxy_fallback queued dispatching completed")
		if got.Field("completed", "body") != `"done"` || got.Header.Get("X-Aquifer-Cluster-Owner") == "" {
			t.Errorf("got %+v", got)
		}
		r.Idle()
		if n := len(r.Receiver.Requests()); n != 0 {
			t.Errorf("%d deliveries of results that their callers had", n)
		}
	})
}
