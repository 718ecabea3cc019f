package jobs_test

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// The client gets the target's response unchanged, and no webhook is sent.
func TestProxyRelaysTheResponse(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Status(404).Body("not \xff here").With("X-Own", "a").With("X-Own", "b").With("Set-Cookie", "c=1").
			With("Connection", "X-Hop").With("X-Hop", "1").With("Keep-Alive", "timeout=5").With("X-Aqueduct-Node-State", "draining"))
		r := call(s)
		if r.Status != 404 || r.Body != "not \xff here" || strings.Join(r.Header["X-Own"], "") != "ab" || r.Header.Get("Set-Cookie") != "c=1" {
			t.Errorf("relayed %+v", r)
		}
		for _, name := range []string{"X-Hop", "Keep-Alive", "Content-Type", "X-Aqueduct-Node-State"} {
			if v, ok := r.Header[name]; ok {
				t.Errorf("%s is %q", name, v)
			}
		}
		j := s.Settled(onlyJob(s).JobID)
		fixture.WantStory(t, j, "completed 404: 404; skipped")
		q := s.Target.Requests()[0]
		if string(q.Body) != "question" || q.Header.Get("X-Aqueduct-Job-Id") != j.JobID || q.Header.Get("X-Aqueduct-Flow-Rate") != "0.00" {
			t.Errorf("sent %+v", q)
		}
		if n := len(s.Receiver.Requests()); n != 0 {
			t.Errorf("%d deliveries although the client had the result", n)
		}
	})
}

// A request to an overloaded target is queued, and the client gets the job's events on the same connection.
func TestProxyQueuesForAnOverloadedTarget(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Status(503), nodetest.Status(500), nodetest.Text("done"))
		r := call(s, retries(1))
		s.FellBack(r, "upstream_overloaded", "proxy_fallback queued dispatching retrying dispatching completed")
		if got := r.Field("proxy_fallback", "upstream_status"); got != "503" {
			t.Errorf("upstream_status is %s", got)
		}
		// The direct attempt does not count against max_retries.
		fixture.WantStory(t, s.Settled(r.ID()), "completed 200: 503 500 200; skipped")
		if b := s.TargetView().Breaker; b.State != "open" || b.Kind != "reroute" || b.Reason != "upstream_overloaded" {
			t.Errorf("the breaker is %+v", b)
		}
		r = call(s)
		s.FellBack(r, "domain_degraded", "proxy_fallback queued dispatching completed")
		if s.Node.Gauge("aquifer_proxy_attempts_total") != 1 || s.Node.Gauge("aquifer_proxy_fallbacks_total") != 2 {
			t.Error("the calls are not counted")
		}
	})
}

// A job without retries still gets one queued attempt after the direct one. That attempt waits for the target's Retry-After.
func TestProxyHonoursRetryAfter(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Status(429).With("Retry-After", "30"), nodetest.Status(503))
		r := call(s, retries(0))
		s.FellBack(r, "upstream_overloaded", "proxy_fallback queued dispatching failed")
		q := s.Target.Requests()
		if waited := q[1].At.Sub(q[0].At); waited < 30*time.Second || waited > 31*time.Second {
			t.Errorf("called again after %v", waited)
		}
		fixture.WantStory(t, s.Settled(r.ID()), "failed 503: 429 503; skipped")
	})
}

// An idempotent request that gets no whole response in time is sent again from the queue, with the job's own timeout.
func TestProxyQueuesForASlowTarget(t *testing.T) {
	for name, slow := range map[string]nodetest.Reply{
		"silent": nodetest.Text("late").Late(5 * time.Second), "cut": nodetest.Text("whole").CloseAfter(66),
	} {
		t.Run(name, func(t *testing.T) {
			fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
				s.Target.Reply(slow, nodetest.Text("done").Late(5*time.Second))
				r := call(s, method("PUT"))
				s.FellBack(r, "upstream_unreachable", "proxy_fallback queued dispatching completed")
				j := s.Settled(r.ID())
				if len(j.Attempts) != 2 || !j.Attempts[0].MaybeExecuted || j.Attempts[0].DurationMS > 3001 {
					t.Errorf("attempts %+v", j.Attempts)
				}
				if b := s.TargetView().Breaker; b.State != "closed" {
					t.Errorf("the breaker is %+v", b)
				}
			})
		})
	}
}

// The node honours a client's shorter timeout. A refused connection falls back at once, and the third opens the breaker.
func TestProxyQueuesForAnUnreachableTarget(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Text("late").Late(2*time.Second), nodetest.Text("done"))
		start := time.Now()
		s.FellBack(call(s, method("GET"), fixture.Timeout(time.Second)), "upstream_unreachable", "proxy_fallback queued dispatching completed")
		if took := time.Since(start); took > 1500*time.Millisecond {
			t.Errorf("it took %v", took)
		}
		s.Target.Stop()
		for range 2 { // each makes one direct and one queued attempt
			s.FellBack(call(s, retries(0)), "upstream_unreachable", "proxy_fallback queued dispatching failed")
			<-time.After(10 * time.Second)
		}
		s.FellBack(call(s, retries(0)), "domain_degraded", "proxy_fallback queued dispatching failed")
	}, func(c *node.Config) { c.Breaker.CooldownSeconds = 60 }, fixture.Takes(100, 10))
}

// A backlog, a pause or an expired deadline sends a request to the queue without a direct attempt.
func TestProxySkipsTheDirectAttempt(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Text("first").Late(10*time.Second), nodetest.Text("done"))
		s.Submit()
		<-time.After(time.Second)
		r := call(s)
		s.FellBack(r, "domain_degraded", "proxy_fallback queued position position position position dispatching completed")
		if got := r.Header.Get("X-Aqueduct-Upstream-Backlog"); got != "2" {
			t.Errorf("the backlog is %s", got)
		}
		r = call(s, func(sub *client.Submission) { sub.ExecuteBefore = time.Now().UnixMilli() - 1 })
		s.FellBack(r, "execution_deadline_exceeded", "proxy_fallback queued failed")
		if got := r.Field("failed", "reason"); got != `"execution_deadline_exceeded"` {
			t.Errorf("failed with %s", got)
		}
		if n := s.Calls(); n != 2 {
			t.Errorf("%d calls", n)
		}
		s.Ask(http.MethodPost, "/targets/target.test/pause", "")
		time.AfterFunc(time.Second, func() { s.Ask(http.MethodPost, "/targets/target.test/resume", "") })
		s.FellBack(call(s), "domain_degraded", "proxy_fallback queued dispatching completed")
	}, fixture.Takes(100, 1))
}

// A successful response with an overload hint is relayed, and opens the breaker for later requests.
func TestProxyRelaysASuccessWithAnOverloadHint(t *testing.T) {
	for name, hinting := range map[string]nodetest.Reply{
		"queue active": nodetest.Text("good").With("X-Aqueduct-Queue-Active", "true"),
		"load report":  nodetest.Text("good").With("endpoint-load-metrics", "TEXT kv_cache_usage_perc=0.95"),
		"queue codes":  nodetest.Text("good").With("X-Aqueduct-Queue-Codes", "2xx"),
	} {
		t.Run(name, func(t *testing.T) {
			fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
				s.Target.Reply(hinting, nodetest.Text("done"))
				if r := call(s); r.Status != 200 || r.Body != "good" {
					t.Errorf("response: %+v", r)
				}
				s.FellBack(call(s), "domain_degraded", "proxy_fallback queued dispatching completed")
			})
		})
	}
}

// Configured limits do not delay a direct attempt. Limits that the target has requested do.
func TestProxyObeysLimitsSetByTheTarget(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		for range 20 {
			if r := call(s); r.Status != 200 || r.Body != "" {
				t.Fatalf("response: %+v", r)
			}
		}
		s.Target.Answer(func(r nodetest.Request) nodetest.Reply {
			return nodetest.Text("done").With("X-Aqueduct-Max-Concurrent", "2").Late(time.Second)
		})
		call(s)
		done := make(chan fixture.Reply)
		for range 5 {
			body := fixture.CallOf(s.Submission())
			go func() { done <- s.CallWith(body) }()
		}
		direct := 0
		for range 5 {
			if r := <-done; r.Body == "done" {
				direct++
			} else {
				s.FellBack(r, "domain_degraded", fixture.EventNames(r.Events()))
			}
		}
		if most := s.Target.MostOpen(); direct != 2 || most != 2 {
			t.Errorf("%d calls were answered at once, and %d were open", direct, most)
		}
	}, fixture.Takes(1, 10))
}

// If the deadline passes while a slow disk stores the job, the request is not sent and the client gets the reason.
func TestProxyDeadlinePassesOnASlowDisk(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Node.Disk.Stick(true)
		time.AfterFunc(3*time.Second, func() { s.Node.Disk.Stick(false) })
		late := s.Submission(func(sub *client.Submission) { sub.ExecuteBefore = time.Now().Add(time.Second).UnixMilli() })
		r := s.CallWith(fixture.CallOf(late), "X-Aqueduct-Durability", "sync")
		s.FellBack(r, "execution_deadline_exceeded", "proxy_fallback queued failed")
	})
}
