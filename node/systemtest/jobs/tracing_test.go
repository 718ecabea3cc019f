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

func withoutWebhook(sub *client.Submission) { sub.WebhookURL = "" }

func TestTraceOfAForwardedRetriedAndDeliveredJob(t *testing.T) {
	fixture.RunCluster(t, "static", 2, func(t *testing.T, r *fixture.Cluster) {
		c := newCollector(t, r.Fleet)
		r.Target.Reply(nodetest.Status(503).With("Retry-After", "30").Late(time.Second), nodetest.Text("SECRET").Late(time.Second))
		r.Receiver.Reply(nodetest.Status(500), nodetest.Status(200))
		sub := r.Submission(fixture.User(r.TenantOf(r.Nodes[1])), fixture.To(r.Target.URL("/SECRET?key=SECRET")))
		sub.Headers, sub.WebhookURL = map[string]string{"Authorization": "SECRET"}, r.Receiver.URL("/SECRET?key=SECRET")
		r.Settled(postTraced(r.Stage, "/jobs", sub))
		c.wantTree(`
POST /jobs @node-0
  forward @node-0
    POST /jobs @node-1
      job @node-1
        wait @node-1
        attempt @node-1 503
        wait @node-1
        attempt @node-1
        webhook wait @node-1
        webhook @node-1 500
        webhook @node-1`)
		c.wantNoText("SECRET")
		if got := c.named("wait")[1].duration(); got < 30*time.Second || got > 40*time.Second {
			t.Errorf("the wait for the retry took %v, want about 30s", got)
		}
		for name, server := range map[string]*nodetest.Server{"attempt": r.Target, "webhook": r.Receiver.Server} {
			for i, span := range c.named(name) {
				if h := server.Requests()[i].Header; h.Get("Traceparent") != span.traceparent() || h.Get("Tracestate") != "vendor=1" {
					t.Errorf("%s %d has the headers %v, want the parent %s", name, i+1, h, span.traceparent())
				}
			}
		}
	}, traced)
}

func TestTraceContinuesAfterAnInterruptedAttempt(t *testing.T) {
	crash := func(n *nodetest.Node) { n.Kill(nodetest.ProcessDeath) }
	const retried = `
POST /jobs @one
  job @one
    wait @one
    attempt @one crashed_worker
    wait @one
    attempt @one`
	for name, tc := range map[string]struct {
		stop    func(*nodetest.Node)
		retries int
		want    string
	}{
		"crash":    {crash, 1, retried},
		"shutdown": {func(n *nodetest.Node) { n.KeepsWork = true; n.Stop() }, 1, retried},
		"crash in the last attempt": {crash, 0, `
POST /jobs @one
  job @one crashed_worker
    wait @one
    attempt @one crashed_worker`},
	} {
		t.Run(name, func(t *testing.T) {
			fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
				c := newCollector(t, s.Fleet)
				s.Target.Reply(nodetest.Hang(), nodetest.Text("done"))
				postTraced(s, "/jobs", s.Submission(withoutWebhook, retries(tc.retries)))
				time.Sleep(5 * time.Second)
				tc.stop(s.Node)
				s.Node.Start()
				s.Node.WaitIdle()
				c.wantTree(tc.want)
				if got, want := s.Target.Requests()[0].Header.Get("Traceparent"), c.named("attempt")[0].traceparent(); got != want {
					t.Errorf("the interrupted attempt sent %s, but its span is %s", got, want)
				}
			}, traced)
		})
	}
}

func TestTraceFollowsAHandoff(t *testing.T) {
	fixture.Pair(t, func(t *testing.T, r *fixture.Cluster, tenant string) {
		c := newCollector(t, r.Fleet)
		r.Target.Reply(nodetest.Status(503).With("Retry-After", "60").Late(time.Second), nodetest.Text("done"))
		postTraced(r.Stage, "/jobs", r.Submission(fixture.User(tenant), withoutWebhook))
		time.Sleep(1100 * time.Millisecond) // the attempt's span is not exported yet
		r.Nodes[0].Stop()
		r.Idle()
		c.wantTree(`
POST /jobs @node-0
  job @node-1
    wait @node-0
    attempt @node-0 503
    wait @node-1
    attempt @node-1`)
	}, traced)
}

func TestTraceOfAHopToAnotherRegion(t *testing.T) {
	fixture.InRegions(t, []string{"ord", "iad"}, traced, func(t *testing.T, g *fixture.Regional) {
		c := newCollector(t, g.Fleet)
		g.Respond(nodetest.Status(503).Late(time.Second), "ord")
		got := g.Send("POST", "ord", "/proxy", g.Job("GET", "k", map[string]any{"webhook_url": nil}), "Traceparent", callerParent)
		g.Want(got, 200, "iad", "iad")
		c.wantTree(`
POST /proxy @ord
  job @ord rerouted
    attempt @ord 503
  hop @ord
    POST /proxy @iad
      job @iad
        attempt @iad`)
	})
}

func TestTraceOfAForwardedRouteLeavesItsHeadersAlone(t *testing.T) {
	fixture.RunCluster(t, "static", 2, func(t *testing.T, r *fixture.Cluster) {
		c := newCollector(t, r.Fleet)
		r.StartViaRequest(http.MethodPost, "/via/api/SECRET?key=SECRET", "SECRET",
			"X-Aqueduct-User-Id", r.TenantOf(r.Nodes[1]), "Traceparent", callerParent, "Authorization", "SECRET").Want(t, 200, "")
		c.wantTree(`
POST /via/ @node-0
  forward @node-0
    POST /via/ @node-1
      job @node-1
        wait @node-1
        attempt @node-1`)
		c.wantNoText("SECRET")
		r.StartVia("X-Aqueduct-User-Id", r.TenantOf(r.Nodes[1])).Want(t, 200, "")
		for i, want := range []string{callerParent, ""} {
			h := r.Target.Requests()[i].Header
			if strings.Join(h.Values("Traceparent"), ",") != want || h.Get("X-Aquifer-Traceparent") != "" {
				t.Errorf("the target got %v, want the traceparent %q", h, want)
			}
		}
	}, traced, fixture.Route(time.Minute))
}

func TestTraceOfABatchWithAPoolJobAndACancelledJob(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		c := newCollector(t, s.Fleet)
		member := s.PoolMember("big", 100)
		delayed := s.Submission(withoutWebhook)
		delayed.DelayMS = 60_000
		postTraced(s, "/jobs/batch", map[string]any{"jobs": []client.Submission{s.Submission(fixture.ToPool), delayed}})
		time.Sleep(10 * time.Second)
		for _, id := range s.JobIDs() {
			if !s.Get(id).Status.Ended() {
				postTraced(s, "/jobs/"+id+"/cancel", nil)
			}
		}
		c.wantTree(`
POST /jobs/batch @one
  job @one
    wait @one
    attempt @one
  job @one cancelled
    wait @one
POST /jobs/{id}/cancel @one`)
		if span := c.named("attempt")[0]; member.Requests()[0].Header.Get("Traceparent") != span.traceparent() || !strings.Contains(span.String(), `"big"`) {
			t.Errorf("the member got %v for the span %v", member.Requests()[0].Header, span)
		}
	}, traced)
}

func TestTraceparentThatReachesTheTarget(t *testing.T) {
	unsampled := strings.TrimSuffix(callerParent, "01") + "00"
	for name, tc := range map[string]struct {
		caller, own    string // the traceparent of the request, and the one in the job's headers
		prefix, suffix string
		spans          int
	}{
		"no parent":        {"", "", "00-", "-01", 4},
		"invalid parent":   {"nonsense", "", "00-", "-01", 4},
		"unsampled parent": {unsampled, "", "00-" + callerTrace, "-00", 0},
		"the job's own":    {callerParent, "own", "own", "own", 4},
	} {
		t.Run(name, func(t *testing.T) {
			fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
				c, own := newCollector(t, s.Fleet), ""
				if tc.own != "" {
					own = `,"headers":{"TraceParent":"` + tc.own + `"}`
				}
				body := `{"user_id":"u","idempotent_key":"k","method":"GET","url":"http://target.test/"` + own + `}`
				s.Send(http.MethodPost, "/jobs", strings.NewReader(body), map[string]string{"Traceparent": tc.caller})
				spans := c.spans()
				got := strings.Join(s.Target.Requests()[0].Header.Values("Traceparent"), ",")
				if !strings.HasPrefix(got, tc.prefix) || !strings.HasSuffix(got, tc.suffix) || len(spans) != tc.spans {
					t.Errorf("the target got %q and the collector %d spans, want %+v", got, len(spans), tc)
				}
			}, traced)
		})
	}
}

func TestTracingOffStoresAndSendsNothing(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		c := newCollector(t, s.Fleet)
		s.Target.Reply(nodetest.Status(503).With("Retry-After", "600"), nodetest.Text("done"))
		id := postTraced(s, "/jobs", s.Submission())
		time.Sleep(time.Second)
		s.Node.KeepsWork = true
		s.Node.Stop()
		s.Node.Configure(traced) // a stored trace context would now produce spans
		s.Node.Start()
		s.Settled(id)
		for _, r := range append(s.Target.Requests(), s.Receiver.Requests()...) {
			if r.Header.Get("Traceparent") != "" {
				t.Errorf("a request has the headers %v", r.Header)
			}
		}
		if spans := c.spans(); len(spans) != 0 {
			t.Errorf("the collector got %v", spans)
		}
	})
}

func TestTraceExportIsRetriedWithItsHeaders(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		c := newCollector(t, s.Fleet)
		c.Reply(nodetest.Status(503), nodetest.Status(200))
		s.Submit()
		time.Sleep(5 * time.Second)
		got := c.Requests()
		if len(got) != 2 || string(got[0].Body) != string(got[1].Body) || got[1].Header.Get("Authorization") != "Bearer a=b" {
			t.Errorf("got %d exports, want the same one twice, with its header: %v", len(got), got)
		}
	}, traced, func(c *node.Config) { c.Tracing.Headers = "authorization=Bearer%20a=b" })
}

func TestHangingCollectorDelaysNoJobAndNoShutdown(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		newCollector(t, s.Fleet).Answer(func(nodetest.Request) nodetest.Reply { return nodetest.Hang() })
		start := time.Now()
		for range 20 {
			s.Settled(s.Submit())
		}
		if jobs, stop := time.Since(start), s.Node.Stop(); jobs > 5*time.Second || stop > 3*time.Second {
			t.Errorf("the jobs took %v and the shutdown %v", jobs, stop)
		}
		if n := strings.Count(strings.Join(s.Node.Log(), "\n"), "trace export failed"); n != 1 {
			t.Errorf("the failure was logged %d times, want once", n)
		}
	}, traced, fixture.Takes(100, 10), func(c *node.Config) { c.Tracing.QueueSize = 4 })
}
