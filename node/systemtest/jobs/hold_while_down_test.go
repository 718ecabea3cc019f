package jobs_test

import (
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// outages returns the ways in which the stage's target can be down. Each returns the function that ends the outage.
func outages() map[string]func(s *fixture.Stage) (end func()) {
	return map[string]func(s *fixture.Stage) (end func()){
		"refused": func(s *fixture.Stage) func() {
			s.Target.Stop()
			return s.Target.Start
		},
		"no name": func(s *fixture.Stage) func() {
			s.Net.Publish("target.test")
			time.Sleep(3 * time.Second) // a dns+ backend keeps its address until the next lookup
			return func() { s.Net.Publish("target.test", s.Target.Machine) }
		},
		"connect timeout": func(s *fixture.Stage) func() {
			s.Net.Cut(s.Node.Machine, s.Target.Machine)
			return func() { s.Net.Heal(s.Node.Machine, s.Target.Machine) }
		},
		"loading": func(s *fixture.Stage) func() {
			s.Target.Reply(nodetest.Status(503).Body(fixture.LoadingModel))
			return func() { s.Target.Reply(nodetest.Status(200)) }
		},
	}
}

func TestHoldOutlastsMaxWaitAndRetries(t *testing.T) {
	for _, to := range []string{`url: "http://target.test"`, `urls: ["http://target.test"]`, `urls: ["dns+http://target.test"]`} {
		for name, begin := range outages() {
			t.Run(to+"/"+name, func(t *testing.T) {
				fixture.PlayFile(t, `routes: {api: {`+to+`, max_wait: 20, hold_while_down: 5m}}`, func(t *testing.T, s *fixture.Stage) {
					end := begin(s)
					calls := s.StartCalls(30)
					id := s.StartVia("Prefer", "respond-async").Want(t, 202, "").ID()
					time.Sleep(time.Minute)
					before := s.Node.Gauge("aquifer_attempts_total")
					time.Sleep(3 * time.Minute)
					if probes := s.Node.Gauge("aquifer_attempts_total") - before; probes < 1 || probes > 91 {
						t.Errorf("%v attempts in three minutes, want at most one every two seconds", probes)
					}
					end()
					start := time.Now()
					fixture.WantAllServed(t, calls)
					if j := s.Ended(id); j.Status != "completed" || time.Since(start) > 15*time.Second {
						t.Errorf("the job went %q, and the work took %v", fixture.Story(j), time.Since(start))
					}
				})
			})
		}
	}
}

func TestHeldJobsWaitThroughARestartAndStartGently(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Stop()
		s.Target.Reply(nodetest.Status(200).Late(time.Second))
		var ids []string
		for range 100 {
			ids = append(ids, s.Submit(retries(0)))
		}
		time.Sleep(2 * time.Minute)
		s.Node.Kill(nodetest.ProcessDeath)
		s.Node.Start()
		time.Sleep(2*time.Minute + time.Second)
		if _, _, body := s.Send(http.MethodGet, "/jobs/"+ids[50], nil, nil); !strings.Contains(body, `"for":"target_down"`) {
			t.Errorf("a held job is shown as %.200s", body[max(strings.Index(body, `"waiting"`), 0):])
		}
		s.Target.Start()
		time.Sleep(4 * time.Second)
		if sent := len(s.Target.Requests()); sent == 0 || sent > 10 {
			t.Errorf("the target got %d requests in its first four seconds", sent)
		}
		time.Sleep(10 * time.Second)
		for _, id := range ids {
			if j := s.Get(id); j.Status != "completed" {
				t.Fatalf("a job went %q", fixture.Story(j))
			}
		}
	}, fixture.Takes(1000, 100), fixture.HoldsFor(5*time.Minute))
}

func TestWorkFailsAfterTheHoldAndLaterWorkIsHeldAgain(t *testing.T) {
	for _, to := range []string{`url: "http://target.test"`, `urls: ["http://target.test"]`} {
		fixture.PlayFile(t, `routes: {api: {`+to+`, hold_while_down: 1m}}`, func(t *testing.T, s *fixture.Stage) {
			s.Target.Stop()
			for range 2 {
				id := s.StartVia("Prefer", "respond-async").ID()
				for _, c := range s.StartCalls(20) {
					if c.Want(t, 502, "connect_refused"); c.Took < time.Minute || c.Took > 80*time.Second {
						t.Errorf("%s: a call failed after %v", to, c.Took)
					}
				}
				if c := s.StartVia().Want(t, 502, "connect_refused"); c.Took > 10*time.Second {
					t.Errorf("%s: an SDK's retry failed after %v", to, c.Took)
				}
				if j := s.Ended(id); j.Status != "failed" {
					t.Errorf("%s: the job went %q", to, fixture.Story(j))
				}
				time.Sleep(time.Hour)
			}
		})
	}
}

func TestHeldCallLearnsThatItsClientsTimeoutIsTooShort(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Stop()
		c := s.StartVia("X-Stainless-Timeout", "60").Want(t, 429, "timeout of 1m0s is too short for the route's hold_while_down")
		if c.Took < 45*time.Second || c.Header.Get("X-Should-Retry") == "false" {
			t.Errorf("the call ended after %v with %v", c.Took, c.Header)
		}
	}, fixture.Route(0), fixture.HoldsFor(5*time.Minute))
}

func TestHoldOfOneModelDelaysNoOther(t *testing.T) {
	const file = `routes: {api: {max_wait: 10, hold_while_down: 2m, backends: [
		{url: "http://a.test", models: [a]}, {url: "http://b.test", models: [b]}]}}`
	fixture.PlayFile(t, strings.ReplaceAll(file, "\t", " "), func(t *testing.T, s *fixture.Stage) {
		ask := func(model string) *fixture.ViaCall {
			return s.StartViaRequest(http.MethodPost, "/via/api/v1/chat/completions", `{"model":"`+model+`","messages":[]}`)
		}
		a, _ := s.Fleet.Target("a.test"), s.Fleet.Target("b.test")
		var dials atomic.Int64
		s.Net.Tap(func(traffic nodetest.Traffic) {
			if traffic.To == "a.test" && traffic.Data == nil {
				dials.Add(1)
			}
		})
		a.Stop()
		held := []*fixture.ViaCall{ask("a"), ask("a"), ask("a")}
		for range 100 {
			if c := ask("b").Want(t, 200, ""); c.Took > 100*time.Millisecond {
				t.Fatalf("a call of the other model took %v", c.Took)
			}
			time.Sleep(time.Second)
		}
		if dials.Load() > 450 {
			t.Errorf("the backend that is down was dialled %d times in 100 s", dials.Load())
		}
		a.Start()
		fixture.WantAllServed(t, held)

		a.Stop()
		if c := ask("a").Want(t, 502, "connect_refused"); c.Took < 2*time.Minute || c.Took > 140*time.Second {
			t.Errorf("the call failed after %v", c.Took)
		}
	})
}

func TestHoldCoversAPoolWithoutMembers(t *testing.T) {
	fixture.PlayFile(t, `routes: {api: {pool: gpu, max_wait: 10, hold_while_down: 5m}}`, func(t *testing.T, s *fixture.Stage) {
		c := s.StartVia()
		time.Sleep(4 * time.Minute)
		s.WantNeeded(1, 1)
		s.Send(http.MethodPost, "/pools/gpu/members", strings.NewReader(`{"member_id":"a","address":"http://target.test","capacity_rps":5}`), nil)
		c.Want(t, 200, "")
	})
}

func TestHoldOutlastsTheForwardToTheOwner(t *testing.T) {
	fixture.RunCluster(t, "static", 2, func(t *testing.T, r *fixture.Cluster) {
		r.EnterBesideOwner()
		r.Target.Stop()
		c := r.StartVia()
		time.Sleep(4 * time.Minute)
		r.Target.Start()
		c.Want(t, 200, "")
	}, fixture.Route(time.Second), fixture.HoldsFor(5*time.Minute), func(c *node.Config) { c.Targets.Default.Timeout = time.Second })
}
