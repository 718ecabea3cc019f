package jobs_test

import (
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func method(name string) func(*client.Submission) {
	return func(sub *client.Submission) { sub.Method = name }
}

func TestSlowRequestIsExecutedOnceUnlessItIsIdempotent(t *testing.T) {
	for name, want := range map[string]string{"POST": "200", "PATCH": "200", "GET": "timeout 200", "PUT": "timeout 200"} {
		t.Run(name, func(t *testing.T) {
			fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
				s.Target.Reply(nodetest.Text("done").Late(5 * time.Second))
				r := call(s, method(name))
				s.FellBack(r, "upstream_unreachable", "proxy_fallback queued dispatching completed")
				fixture.WantStory(t, s.Settled(r.ID()), "completed 200: "+want+"; skipped")
				if got := r.Field("completed", "body"); got != `"done"` || s.Calls() != len(strings.Fields(want)) {
					t.Errorf("the result is %s after %d requests", got, s.Calls())
				}
			})
		})
	}
}

func TestProxyRepeatsAPOSTWhoseConnectionBreaks(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Reset(), nodetest.Text("again"))
		fixture.WantStory(t, s.Settled(call(s, method("POST")).ID()), "completed 200: conn_reset 200; skipped")
	})
}

func TestSlowPostWithoutAResponseFails(t *testing.T) {
	for want, reply := range map[string]nodetest.Reply{"timeout": nodetest.Hang(), "conn_reset": nodetest.Reset().Late(10 * time.Second)} {
		t.Run(want, func(t *testing.T) {
			fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
				s.Target.Reply(reply, nodetest.Text("again"))
				r := call(s)
				s.FellBack(r, "upstream_unreachable", "proxy_fallback queued dispatching failed")
				fixture.WantStory(t, s.Settled(r.ID()), "failed 0: "+want+"; skipped")
			})
		})
	}
}

func TestPostIsNotRepeatedAfterAJobTimeoutBelowTheDirectTimeout(t *testing.T) {
	for region, want := range map[string][]string{"": {"ord"}, "ams": {"ord", "ams"}} {
		fixture.InRegions(t, fixture.ThreeRegions(), nil, func(t *testing.T, g *fixture.Regional) {
			g.Respond(nodetest.Hang(), "ord", "ams")
			if region != "" {
				g.Respond(nodetest.Status(503), "ord")
			}
			g.Want(g.Send("POST", "ord", "/proxy", g.Job("POST", fixture.KeyForAMS, map[string]any{"timeout_ms": 2000})), 200, region, "event: failed")
			g.WantAttempts(want...)
		})
	}
}

func TestSlowPostThatIsRejectedIsRetried(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Status(429).Late(5*time.Second), nodetest.Text("done"))
		fixture.WantStory(t, s.Settled(call(s).ID()), "completed 200: 429 200; skipped")
	})
}

func TestPostThatCouldNotConnectIsRetried(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		target := s.Net.Machine("far.test")
		s.Add(nodetest.NewServer(target, "80"))
		s.Net.Cut(s.Node.Machine, target)
		time.AfterFunc(3500*time.Millisecond, func() { s.Net.Heal(s.Node.Machine, target) })
		j := s.Settled(call(s, fixture.To("http://far.test/")).ID())
		if j.Status != "completed" || j.Attempts[0].Error != "connect_timeout" {
			t.Errorf("the job went %s", fixture.Story(j))
		}
	})
}

// The client of a direct-only job has seen its id, so the job must not vanish as such jobs otherwise do.
func TestSlowDirectOnlyPostSurvivesACrash(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Hang(), nodetest.Text("done"))
		sub := s.Submission()
		waiting := dial(s, s.Node, fixture.CallOf(sub, `"direct_only":true`))
		defer waiting.hangUp()
		<-time.After(4 * time.Second)
		known, err := s.Node.Client().Submit(t.Context(), sub)
		if err != nil || !known.Duplicate {
			t.Fatalf("its key gives %+v, %v", known, err)
		}
		s.Node.Kill(nodetest.ProcessDeath)
		s.Node.Start()
		fixture.WantStory(t, s.Settled(known.JobID), "completed 200: crashed_worker 200; delivered after 1")
	})
}

func TestSlowPostStaysInItsRegion(t *testing.T) {
	slow := nodetest.Text("slow").Late(time.Minute)
	t.Run("here", func(t *testing.T) {
		fixture.InRegions(t, fixture.ThreeRegions(), nil, func(t *testing.T, g *fixture.Regional) {
			g.Respond(slow, "ord")
			g.Want(g.Proxy("ord", "POST", fixture.KeyForAMS), 200, "", `"body":"slow"`)
			g.WantAttempts("ord")
		})
	})
	t.Run("after a hop", func(t *testing.T) {
		fixture.InRegions(t, fixture.ThreeRegions(), nil, func(t *testing.T, g *fixture.Regional) {
			g.Respond(nodetest.Status(503), "ord")
			g.Respond(slow, "ams")
			g.Want(g.Proxy("ord", "POST", fixture.KeyForAMS), 200, "ams", `"body":"slow"`)
			g.WantAttempts("ord", "ams")
		})
	})
	t.Run("rejected late", func(t *testing.T) {
		fixture.InRegions(t, fixture.ThreeRegions(), nil, func(t *testing.T, g *fixture.Regional) {
			g.Respond(nodetest.Status(503).Late(time.Minute), "ord")
			time.AfterFunc(time.Second, func() { g.Respond(nodetest.Text("second"), "ord") })
			g.Want(g.Proxy("ord", "POST", fixture.KeyForAMS), 200, "", `"body":"second"`)
			g.WantAttempts("ord", "ord")
		})
	})
}

func TestFirstRequestAfterTheStartIsDirect(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Text("done"))
		for range 30 {
			s.Node.Stop()
			s.Node.Start()
			if r := call(s, fixture.NoWebhook); r.Body != "done" {
				t.Fatalf("got %+v", r)
			}
		}
	})
}
