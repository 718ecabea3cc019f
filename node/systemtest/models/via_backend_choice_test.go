package models_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/testkit/llmsim"
	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// modelServer is a backend that has no model list. It counts its responses to POST.
type modelServer struct {
	*nodetest.Server
	served, refused atomic.Int64
}

// startModelServer starts a server that answers with its name after took, unless refuse returns true.
func startModelServer(s *fixture.Stage, name string, took time.Duration, refuse func(nodetest.Request) (nodetest.Reply, bool)) *modelServer {
	m := &modelServer{Server: s.Fleet.Target(name)}
	m.Answer(func(r nodetest.Request) nodetest.Reply {
		if r.Method != http.MethodPost {
			return nodetest.Status(404)
		}
		reply, refused := nodetest.Status(200), false
		if refuse != nil {
			reply, refused = refuse(r)
		}
		if refused {
			m.refused.Add(1)
			return reply
		}
		m.served.Add(1)
		return reply.Body(name).Late(took)
	})
	return m
}

// limitedBy is the refusal of a simulated provider with a quota. Every reply reports the quota.
func limitedBy(q *llmsim.Quota) func(nodetest.Request) (nodetest.Reply, bool) {
	return func(nodetest.Request) (nodetest.Reply, bool) {
		call, reply := &llmsim.Call{Header: http.Header{}, InputTokens: 100, MaxTokens: 100}, nodetest.Status(200)
		rejection := q.Admit(call)
		if rejection != nil {
			reply = nodetest.Status(429).Body(rejection.Body).With("Retry-After", rejection.Header.Get("Retry-After"))
		}
		for name := range call.Header {
			reply = reply.With(name, call.Header.Get(name))
		}
		return reply, rejection != nil
	}
}

func perMinute(requests int) *llmsim.Quota {
	return &llmsim.Quota{Style: llmsim.OpenAI{}, Requests: llmsim.PerMinute(requests), Tokens: llmsim.PerMinute(1 << 30)}
}

func TestViaUsesUnequalQuotasInTheLeastTime(t *testing.T) {
	styles := map[string]func(size int) *llmsim.Quota{
		"requests": perMinute,
		"tokens": func(size int) *llmsim.Quota {
			return &llmsim.Quota{Style: llmsim.OpenAI{}, Requests: llmsim.PerMinute(10_000), Tokens: llmsim.PerMinute(200 * size)}
		},
		"anthropic": func(size int) *llmsim.Quota {
			return &llmsim.Quota{Style: llmsim.Anthropic{}, Requests: llmsim.PerMinute(size), Tokens: llmsim.PerMinute(1 << 30)}
		},
	}
	for name, quotaOf := range styles {
		t.Run(name, func(t *testing.T) {
			fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
				s.FromLoopback()
				var servers []*modelServer
				for i, size := range []int{10, 30, 60} {
					servers = append(servers, startModelServer(s, fmt.Sprintf("k%d.test", i), 500*time.Millisecond, limitedBy(quotaOf(size))))
				}
				const least = 2 * time.Minute
				took := fixture.Slowest(t, s.StartChats(300, "m"))
				rejected := servers[0].refused.Load() + servers[1].refused.Load() + servers[2].refused.Load()
				t.Logf("%v, %d rejected", took, rejected)
				if took > least*11/10 || rejected > 15 {
					t.Errorf("300 calls took %v with %d rejections; the least time is %v", took, rejected, least)
				}
			}, fixture.RouteWith(node.Backend{URL: "http://k0.test", APIKey: "key-0"}, node.Backend{URL: "http://k1.test", APIKey: "key-1"},
				node.Backend{URL: "http://k2.test", APIKey: "key-2"}))
		})
	}
}

func TestViaLearnsTheQuotasOfASlowModelFromFewRejections(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.FromLoopback()
		small := startModelServer(s, "a.test", 20*time.Second, limitedBy(perMinute(10)))
		startModelServer(s, "b.test", 20*time.Second, limitedBy(perMinute(1000)))
		if took := fixture.Slowest(t, s.StartChats(100, "m")); took > 24*time.Second || small.refused.Load() > 2 {
			t.Errorf("calls of 20 s took %v, with %d rejections", took, small.refused.Load())
		}
	}, fixture.RouteWith(node.Backend{URL: "http://a.test", APIKey: "key-a"}, node.Backend{URL: "http://b.test", APIKey: "key-b"}))
}

func TestViaSharesTheBackendsQuotasBetweenUsers(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		startModelServer(s, "a.test", 100*time.Millisecond, limitedBy(perMinute(20)))
		startModelServer(s, "b.test", 100*time.Millisecond, limitedBy(perMinute(40)))
		heavy := s.StartChats(200, "m", "X-Aqueduct-User-ID", "heavy")
		time.Sleep(20 * time.Second)
		if took := fixture.Slowest(t, s.StartChats(5, "m", "X-Aqueduct-User-ID", "light")); took > 12*time.Second {
			t.Errorf("5 calls took %v with half of 1 call a second", took)
		}
		fixture.WantAllServed(t, heavy)
	}, fixture.RouteWith(node.Backend{URL: "http://a.test"}, node.Backend{URL: "http://b.test"}))
}

func TestViaBacklogOfOneModelDelaysNoOther(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		large, small := startModelServer(s, "a.test", 10*time.Second, nil), startModelServer(s, "b.test", time.Second, nil)
		backlog := s.StartChats(20, "large")
		if took := fixture.Slowest(t, s.StartChats(6, "small")); took > 3100*time.Millisecond {
			t.Errorf("calls that need 3 s took %v", took)
		}
		if took := fixture.Slowest(t, backlog); took > 101*time.Second || large.served.Load() != 20 || small.served.Load() != 6 || large.MostOpen() != 2 {
			t.Errorf("the backlog took %v; %d and %d calls served", took, large.served.Load(), small.served.Load())
		}
		s.StartChats(1, "other")[0].Want(t, 404, "large, small")
	}, fixture.RouteWith(node.Backend{URL: "http://a.test", MaxConcurrent: 2, Models: map[string]string{"large": "large"}},
		node.Backend{URL: "http://b.test", MaxConcurrent: 2, Models: map[string]string{"small": "small"}}))
}

func TestViaLearnsModelsFromRefusals(t *testing.T) {
	only := func(model string) func(nodetest.Request) (nodetest.Reply, bool) {
		return func(r nodetest.Request) (nodetest.Reply, bool) {
			if strings.Contains(string(r.Body), `"`+model+`"`) {
				return nodetest.Status(200), false
			}
			return nodetest.Status(404).Body(`{"error":{"message":"The model does not exist","code":"model_not_found"}}`), true
		}
	}
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		a, b := startModelServer(s, "a.test", time.Second, only("x")), startModelServer(s, "b.test", time.Second, only("y"))
		fixture.WantAllServed(t, append(s.StartChats(40, "x"), s.StartChats(40, "y")...))
		if refused := a.refused.Load() + b.refused.Load(); refused > 4 {
			t.Errorf("%d calls went to a backend without their model", refused)
		}
		for range 3 {
			if c := s.StartChats(1, "z")[0].Want(t, 404, "model_not_found"); c.Took > 100*time.Millisecond {
				t.Errorf("the error for an unknown model took %v", c.Took)
			}
		}
	}, func(c *node.Config) {
		c.Routes = map[string]node.Route{"api": {URLs: "http://a.test http://b.test", MaxConcurrent: 4}}
	})
}

var cheapAndExpensive = fixture.RouteWith(node.Backend{URL: "http://cheap.test", MaxConcurrent: 2}, node.Backend{URL: "http://expensive.test", SpillAfter: 5 * time.Second})

func TestViaSpillsOnlyWhatWouldWaitTooLong(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		cheap, expensive := startModelServer(s, "cheap.test", 2*time.Second, nil), startModelServer(s, "expensive.test", time.Second, nil)
		if fixture.WantAllServed(t, s.StartChats(6, "m")); expensive.served.Load() != 0 {
			t.Errorf("%d calls spilled that start within 4 s", expensive.served.Load())
		}

		low := s.StartChats(20, "m", "X-Aqueduct-Priority", "low", "X-Aqueduct-User-ID", "0")
		var calls []*fixture.ViaCall
		for i := range 120 { // four times the cheap capacity, from several users
			calls = append(calls, s.StartChats(1, "m", "X-Aqueduct-User-ID", fmt.Sprint(i%7*(i%2)))...)
			time.Sleep(250 * time.Millisecond)
		}
		if took := fixture.Slowest(t, calls); took > 7100*time.Millisecond {
			t.Errorf("a call took %v, want at most 5 s of waiting", took)
		}
		if n := cheap.served.Load(); n < 6+32 {
			t.Errorf("the cheap backend served %d calls, and was not kept busy", n)
		}
		for _, c := range low {
			c.Want(t, 200, "cheap.test")
		}
	}, cheapAndExpensive)
}

func TestViaSpillsAtOnceIfTheOthersCannotStartInTime(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		cheap := startModelServer(s, "cheap.test", 0, limitedBy(perMinute(4)))
		startModelServer(s, "expensive.test", 0, nil)
		for i := range 8 {
			if c := s.StartChats(1, "m")[0].Want(t, 200, ""); c.Took > 50*time.Millisecond || i < 3 && c.Body != "cheap.test" {
				t.Errorf("call %d took %v at %s, although the quota returns only after 15 s", i, c.Took, c.Body)
			}
		}
		time.Sleep(time.Minute)
		cheap.Stop()
		if took := fixture.Slowest(t, s.StartChats(10, "m")); took > 50*time.Millisecond {
			t.Errorf("while the cheap backend is down, a call took %v", took)
		}
		s.StartChats(1, "m", "X-Aqueduct-Priority", "low")[0].Want(t, http.StatusBadGateway, "connect_refused")
	}, cheapAndExpensive)
}

func TestViaSpillsACallThatTheOthersKeepRejecting(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		startModelServer(s, "cheap.test", 0, func(nodetest.Request) (nodetest.Reply, bool) { return nodetest.Status(429), true })
		startModelServer(s, "expensive.test", 0, nil)
		if took := fixture.Slowest(t, s.StartChats(30, "m")); took > 6*time.Second {
			t.Errorf("a call took %v", took)
		}
	}, cheapAndExpensive)
}

// startResponsesAPI starts a server that keeps the responses that it has issued.
func startResponsesAPI(s *fixture.Stage, name string) (notFound *atomic.Int64) {
	var issued sync.Map
	notFound = new(atomic.Int64)
	s.Fleet.Target(name).Answer(func(r nodetest.Request) nodetest.Reply {
		var body struct {
			Previous string `json:"previous_response_id"`
		}
		if json.Unmarshal(r.Body, &body) != nil {
			return nodetest.Status(404)
		}
		if _, known := issued.Load(body.Previous); !known && body.Previous != "" {
			notFound.Add(1)
			return nodetest.Status(400).Body(`{"error":{"message":"Previous response not found.","code":"previous_response_not_found"}}`)
		}
		id := fmt.Sprintf("resp_%c%032d", name[0], r.N)
		issued.Store(id, true)
		return nodetest.Status(200).Body(`{"id":"`+id+`","object":"response"}`).With("Content-Type", "application/json").Late(time.Second)
	})
	return notFound
}

func TestViaFindsTheBackendOfAPreviousResponse(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		a, b, c := startResponsesAPI(s, "a.test"), startResponsesAPI(s, "b.test"), startResponsesAPI(s, "c.test")
		respond := func(previous string) *fixture.ViaCall {
			return s.StartViaRequest(http.MethodPost, "/via/api/v1/responses", `{"model":"m","previous_response_id":"`+previous+`"}`)
		}
		ids := make([]string, 60)
		turn := func() (asked int64) {
			before := a.Load() + b.Load() + c.Load()
			var calls []*fixture.ViaCall
			slices.Sort(ids) // in the same order, the calls would reach the same backends by chance
			for _, id := range ids {
				calls = append(calls, respond(id))
			}
			for i, call := range calls {
				_, rest, _ := strings.Cut(call.Want(t, 200, "resp_").Body, `"id":"`)
				ids[i], _, _ = strings.Cut(rest, `"`)
			}
			return a.Load() + b.Load() + c.Load() - before
		}
		if asked := turn() + turn(); asked != 0 {
			t.Errorf("%d requests went to a backend without their response", asked)
		}
		s.Node.Stop()
		s.Node.Start()
		if first, second := turn(), turn(); first == 0 || first > 2*60 || second != 0 {
			t.Errorf("after a restart, %d and then %d requests went to a backend without their response", first, second)
		}
		for range 2 {
			if call := respond("resp_00000000000000000000000000000000").Want(t, 400, "not_found"); call.Took > 100*time.Millisecond {
				t.Errorf("the error for an unknown ID took %v", call.Took)
			}
		}
	}, fixture.RouteWith(node.Backend{URL: "http://a.test", MaxConcurrent: 2}, node.Backend{URL: "http://b.test", MaxConcurrent: 2},
		node.Backend{URL: "http://c.test", MaxConcurrent: 2}))
}

func TestViaCallsThatWaitForTheirIssuerDelayNoOthers(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		startResponsesAPI(s, "a.test")
		startResponsesAPI(s, "b.test")
		post := func(fields string) *fixture.ViaCall {
			return s.StartViaRequest(http.MethodPost, "/via/api/v1/responses", `{"model":"m"`+fields+`}`)
		}
		id := post("").Want(t, 200, "").Body[len(`{"id":"`):][:len("resp_a")+32]
		var bound []*fixture.ViaCall
		for range 20 {
			bound = append(bound, post(`,"previous_response_id":"`+id+`"`))
		}
		if free := post("").Want(t, 200, ""); free.Took > 1100*time.Millisecond {
			t.Errorf("a call that can go to the idle backend took %v", free.Took)
		}
		for _, c := range bound {
			c.Want(t, 200, id[:len("resp_a")])
		}
	}, fixture.RouteWith(node.Backend{URL: "http://a.test", MaxConcurrent: 1}, node.Backend{URL: "http://b.test", MaxConcurrent: 1}))
}

func TestViaAvoidsABackendWhoseKeyIsRefused(t *testing.T) {
	for _, refusal := range []nodetest.Reply{
		nodetest.Status(401).Body(`{"error":{"message":"Incorrect API key provided","code":"invalid_api_key"}}`),
		nodetest.Status(429).Body(`{"error":{"message":"You exceeded your current quota","type":"insufficient_quota","code":"insufficient_quota"}}`),
	} {
		fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
			s.FromLoopback()
			var aRefuses, bRefuses atomic.Bool
			aRefuses.Store(true)
			a := startModelServer(s, "a.test", time.Second, func(nodetest.Request) (nodetest.Reply, bool) {
				if aRefuses.Load() {
					return refusal, true
				}
				return nodetest.Status(200), false
			})
			limit := limitedBy(perMinute(30))
			startModelServer(s, "b.test", time.Second, func(r nodetest.Request) (nodetest.Reply, bool) {
				if bRefuses.Load() {
					return refusal, true
				}
				return limit(r)
			})
			if fixture.WantAllServed(t, s.StartChats(70, "m")); a.refused.Load() > 5 || !fixture.PoolAt(t, s.Node).Members[0].Failing {
				t.Errorf("the backend refused %d calls, and is %+v", a.refused.Load(), fixture.PoolAt(t, s.Node).Members[0])
			}
			time.Sleep(time.Minute)
			bRefuses.Store(true)
			if c := s.StartChats(1, "m")[0].Wait(); c.Status < 400 || !strings.Contains(c.Body, `"code"`) || c.Took > time.Second {
				t.Errorf("with no working key, a call got %d %s after %v", c.Status, c.Body, c.Took)
			}
			aRefuses.Store(false)
			time.Sleep(time.Minute)
			fixture.WantAllServed(t, s.StartChats(5, "m"))
		}, fixture.RouteWith(node.Backend{URL: "http://a.test", APIKey: "key-a"}, node.Backend{URL: "http://b.test", APIKey: "key-b"}))
	}
}
