package jobs_test

import (
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// read reads n bytes of the response.
func (c caller) read(n int) {
	c.s.T.Helper()
	if _, err := io.ReadFull(c, make([]byte, n)); err != nil {
		c.s.T.Fatal(err)
	}
}

// hangUp closes the connection and discards any data in transit.
func (c caller) hangUp() { _ = c.Close() }

// A client that disconnects during the direct attempt does not cause another attempt. The response is stored and sent by webhook.
func TestProxyClientDisconnectsDuringTheAttempt(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Text("done").Late(2 * time.Second))
		c := dial(s, s.Node, fixture.CallOf(s.Submission()))
		<-time.After(time.Second)
		c.hangUp()
		id := onlyJob(s).JobID
		if got := s.Settled(id); s.Calls() != 1 {
			t.Errorf("%d calls", s.Calls())
		} else {
			fixture.WantStory(t, got, "completed 200: 200; delivered after 1")
		}
		if d := s.Receiver.Of(id); len(d) != 1 || d[0].Message.Body != "done" {
			t.Errorf("delivered %+v", d)
		}
	})
}

// If the direct attempt fails after the client has disconnected, the job continues from the queue.
func TestProxyRetriesAfterTheClientDisconnects(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Status(503).Late(2*time.Second), nodetest.Text("done"))
		c := dial(s, s.Node, fixture.CallOf(s.Submission()))
		<-time.After(time.Second)
		c.hangUp()
		fixture.WantStory(t, s.Settled(onlyJob(s).JobID), "completed 200: 503 200; delivered after 1")
	})
}

// A client that disconnects in the middle of the response gets the result by webhook. A slow client gets the whole response, and no
// webhook is sent.
func TestProxyClientReadsSlowly(t *testing.T) {
	for name, c := range map[string]struct {
		stays bool
		want  string
	}{"stays": {true, "completed 200: 200; skipped"}, "leaves": {false, "completed 200: 200; delivered after 1"}} {
		t.Run(name, everyMemory(func(t *testing.T, memory func(*node.Config)) {
			fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
				const size = 3 << 20
				s.Target.Reply(nodetest.Text(strings.Repeat("x", size)))
				slow := dial(s, s.Node, fixture.CallOf(s.Submission()))
				for range 10 {
					slow.read(size / 16)
					<-time.After(5 * time.Second)
				}
				if n := len(s.Receiver.Requests()); n != 0 {
					t.Errorf("%d deliveries while the client reads", n)
				}
				if c.stays {
					slow.read(size - 10*(size/16))
				}
				<-time.After(time.Second)
				slow.hangUp()
				fixture.WantStory(t, s.Settled(onlyJob(s).JobID), c.want)
			}, memory)
		}))
	}
}

// everyMemory runs a test twice: without a memory limit, and with a budget for one response at a time.
func everyMemory(test func(t *testing.T, memory func(*node.Config))) func(*testing.T) {
	return func(t *testing.T) {
		for name, memory := range map[string]func(*node.Config){"free": func(c *node.Config) { c.MemoryLimitMB = 0 }, "narrow": narrow} {
			t.Run(name, func(t *testing.T) { test(t, memory) })
		}
	}
}

// chunked returns a reply of unknown length. While reading it, a node reserves memory for the largest allowed response.
func chunked(body string) nodetest.Reply {
	return nodetest.Raw(fmt.Sprintf("HTTP/1.1 200 OK\r\nConnection: close\r\nTransfer-Encoding: chunked\r\n\r\n%x\r\n%s\r\n0\r\n\r\n", len(body), body))
}

// A slow client does not take memory from other targets' responses. A client that is too slow gets its result by webhook.
func TestSlowProxyClientDoesNotBlockOthers(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(chunked(strings.Repeat("x", 3<<20)))
		slow := dial(s, s.Node, fixture.CallOf(s.Submission()))
		slow.read(100_000)
		<-time.After(time.Second) // until the node stops waiting for the client
		other := s.Fleet.Target("other.test")
		other.Reply(chunked(strings.Repeat("y", 2<<20)))
		if j := s.Get(onlyJob(s).JobID); j.Status != "completed" {
			t.Errorf("the call went %s", fixture.Story(j))
		}
		start := time.Now()
		fixture.WantStory(t, s.Settled(s.Submit(fixture.To(other.URL("/")))), "completed 200: 200; delivered after 1")
		if r := call(s, fixture.To(other.URL("/"))); len(r.Body) != 2<<20 {
			t.Errorf("response: %d bytes", len(r.Body))
		}
		if took := time.Since(start); took > 10*time.Second || len(other.Requests()) != 2 {
			t.Errorf("it took %v and %d calls", took, len(other.Requests()))
		}
		if n := s.Node.Gauge("aquifer_proxy_relay_bytes"); n < 2<<20 {
			t.Errorf("%v bytes are held for the slow client", n)
		}
		for range 40 {
			<-time.After(9 * time.Second)
			if _, err := slow.Read(make([]byte, 70_000)); err != nil {
				break
			}
		}
		if n := s.Node.Gauge("aquifer_proxy_relay_bytes"); n != 0 {
			t.Errorf("%v bytes are held after 6 minutes", n)
		}
		slow.hangUp()
	}, narrow)
}

// Clients disconnect at various offsets of a response or of a fallback stream. Nothing leaks, and other clients are served.
func TestProxyClientDisconnectsLeakNothing(t *testing.T) {
	for name, c := range map[string]struct {
		first, then nodetest.Reply
		events      string
	}{
		"answer": {nodetest.Text(strings.Repeat("answer ", 100)), nodetest.Text(strings.Repeat("answer ", 100)), ""},
		"stream": {nodetest.Status(503), nodetest.Text("done").Late(time.Second), "upstream_overloaded"},
	} {
		t.Run(name, func(t *testing.T) {
			fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
				for i := range 200 {
					if i%fixture.UnlessShort(1, 10) != 0 {
						continue
					}
					s.Target.Reply(c.first, c.then)
					caller := dial(s, s.Node, fixture.CallOf(s.Submission()))
					caller.read(i * 3) // both are about 700 bytes long
					caller.hangUp()
					if c.events != "" {
						s.Node.WaitIdle()
						<-time.After(10 * time.Second) // wait for the breaker to close
					}
				}
				<-time.After(time.Second)
				for _, gauge := range []string{"aquifer_queue_in_flight", "aquifer_target_in_flight", "aquifer_http_streams", "aquifer_event_subscriptions"} {
					if n := s.Node.Gauge(gauge); n != 0 {
						t.Errorf("%s is %v", gauge, n)
					}
				}
				s.Target.Reply(nodetest.Text("fine"))
				for range 100 {
					if r := call(s); r.Status != 200 || r.Body != "fine" {
						t.Fatalf("response: %+v", r)
					}
				}
			}, fixture.Takes(1000, 1))
		})
	}
}

// Nothing leaks either when all clients disconnect at once during the attempt.
func TestSimultaneousProxyDisconnectsLeakNothing(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Text("done").Late(2 * time.Second))
		var all []caller
		for range 200 {
			all = append(all, dial(s, s.Node, fixture.CallOf(s.Submission())))
		}
		<-time.After(time.Second)
		if n := s.Node.Gauge("aquifer_queue_in_flight"); n != 201 && n != 200 {
			t.Errorf("%v are in flight", n)
		}
		for _, c := range all {
			c.hangUp()
		}
		<-time.After(2 * time.Second)
		if n := s.TargetView().InFlight; n != 0 {
			t.Errorf("%d are in flight", n)
		}
		s.Target.Reply(nodetest.Text("fine"))
		for range 100 {
			if r := call(s); r.Body != "fine" {
				t.Fatalf("response: %+v", r)
			}
		}
		s.Node.WaitIdle()
		if n := len(s.Receiver.Requests()); n != 200 {
			t.Errorf("%d deliveries of 200 results that nobody waited for", n)
		}
	}, fixture.Takes(1000, 100))
}

// crashCase is a /proxy request during which the node may crash.
type crashCase struct {
	name    string
	reply   []nodetest.Reply
	retries int
	want    job.Status
	// most returns the maximum total of requests to the target, given the number before the crash and whether the first attempt had
	// begun.
	most func(before int, begun bool) int
}

// The node crashes before each step of a /proxy request in turn. The job is rerun once from the queue, and is never lost after the
// target has seen it. A result that was recorded before the client got it is sent by webhook. A planned direct attempt does not
// grant an extra attempt.
func TestProxyRequestSurvivesACrashAtEveryStep(t *testing.T) {
	again := func(before int, _ bool) int { return before + 1 }
	for _, c := range []crashCase{
		{"answered", []nodetest.Reply{nodetest.Text("done")}, 1, "completed", again},
		{"queued", []nodetest.Reply{nodetest.Status(503), nodetest.Text("done")}, 1, "completed", func(before int, _ bool) int { return max(2, before+1) }},
		{"failed", []nodetest.Reply{nodetest.Status(503)}, 0, "failed", func(_ int, begun bool) int {
			if begun {
				return 2
			}
			return 1
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			gaps := int64(1)
			for died := true; died; gaps++ {
				t.Run(fmt.Sprint("step ", gaps), func(t *testing.T) {
					fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
						died = crashProxyAtStep(t, s, c, gaps)
					})
				})
			}
			if gaps < 10 {
				t.Errorf("there were only %d steps", gaps)
			}
		})
	}
}

// crashProxyAtStep sends a /proxy request and kills the node before step n. It reports whether the request had that many steps.
func crashProxyAtStep(t *testing.T, s *fixture.Stage, c crashCase, n int64) bool {
	t.Helper()
	s.Target.Reply(c.reply...)
	st := &steps{s: s, by: nodetest.ProcessDeath, at: n}
	st.arm()
	sub := s.Submission(retries(c.retries))
	whole := tryCall(s, sub)
	<-time.After(10 * time.Second)
	died := st.disarm()
	if !died {
		return false
	}
	before := s.Calls()
	s.Node.Start()
	s.Node.WaitIdle()
	var all []client.Job
	for j, err := range s.Node.Client().List(t.Context(), client.Query{}) {
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, s.Get(j.JobID))
	}
	calls, delivered := s.Calls(), len(s.Receiver.Requests())
	switch {
	case len(all) == 0 && (whole || calls > 0):
		t.Errorf("the job is lost after %d calls", calls)
	case len(all) == 0:
	case all[0].Status != c.want || calls > c.most(before, st.before(all[0].Attempts[0].StartedAt)):
		t.Errorf("the job went %s after %d calls, %d of them before the crash", fixture.Story(all[0]), calls, before)
	case !whole && delivered == 0:
		t.Error("the result has reached nobody")
	}
	return died
}

// before reports whether the time at, in Unix ms, is before the crash.
func (st *steps) before(at int64) bool { return at <= time.Unix(0, st.killedAt.Load()).UnixMilli() }

// tryCall sends a /proxy request to a node that may crash, and reports whether the whole result arrived.
func tryCall(s *fixture.Stage, sub client.Submission) bool {
	c, err := tryDial(s, s.Node, fixture.CallOf(sub))
	if err != nil {
		return false
	}
	defer c.hangUp()
	_ = c.SetReadDeadline(time.Now().Add(9 * time.Second))
	var got strings.Builder
	buf := make([]byte, 4096)
	for !strings.HasSuffix(got.String(), "\r\n\r\ndone") && !strings.Contains(got.String(), `"body":"done"`) && !strings.Contains(got.String(), `},"response_status":503}`) {
		n, err := c.Read(buf)
		got.Write(buf[:n])
		if err != nil {
			return false
		}
	}
	return true
}
