package models_test

import (
	"fmt"
	"io"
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

// startEngine starts a simulated inference server at a host.
func startEngine(s *fixture.Stage, host string, o llmsim.EngineOptions) *llmsim.Engine {
	engine := llmsim.NewEngine(o)
	serveAt(s, host, engine)
	return engine
}

func serveAt(s *fixture.Stage, host string, handler http.Handler) {
	listener, err := s.Net.Machine(host).Process().Listen(s.T.Context(), "tcp", ":80")
	if err != nil {
		s.T.Fatal(err)
	}
	server := &http.Server{Handler: handler, ReadHeaderTimeout: time.Minute}
	go func() { _ = server.Serve(listener) }()
	s.T.Cleanup(func() { _ = server.Close() })
}

func startTurn(s *fixture.Stage, turn llmsim.Turn, stream bool, headers ...string) *fixture.ViaCall {
	path, body := turn.Request(true, stream)
	return s.StartViaRequest(http.MethodPost, "/via/api"+path, string(body), headers...)
}

// prompt returns a turn of a conversation that shares nothing with any other.
func prompt(conversation, blocks, output int) llmsim.Turn {
	turn := llmsim.Turn{InputTokens: blocks * llmsim.BlockTokens, OutputTokens: output}
	for i := range blocks {
		turn.Blocks = append(turn.Blocks, 1000*conversation+i)
	}
	return turn
}

// runAgents runs conversations that start with 10,000 tokens and grow by 1,000 in each turn. It returns the longest call.
func runAgents(s *fixture.Stage, agents, turns int, stream bool) (longest time.Duration) {
	var group sync.WaitGroup
	took := make([]time.Duration, agents)
	for agent := range agents {
		group.Go(func() {
			time.Sleep(time.Duration(agent) * 3 * time.Second)
			for turn := range turns {
				c := startTurn(s, prompt(agent+1, 20+2*turn, 60+(agent*37+turn*53)%100), stream).Want(s.T, 200, "")
				took[agent] = max(took[agent], c.Took)
				time.Sleep(time.Duration(500+(agent*331+turn*577)%1000) * time.Millisecond)
			}
		})
	}
	group.Wait()
	return slices.Max(took)
}

func hitRate(engines ...*llmsim.Engine) float64 {
	var prompt, cached int
	for _, e := range engines {
		prompt, cached = prompt+e.Totals().PromptTokens, cached+e.Totals().CachedTokens
	}
	return float64(cached) / float64(prompt)
}

func TestViaKeepsAgentsFromEvictingEachOther(t *testing.T) {
	const oneServer = `routes: {api: {url: "http://a.test", max_concurrent: auto}}`
	for name, c := range map[string]struct {
		file     string
		engine   llmsim.EngineOptions
		stream   bool
		min, max float64
	}{
		"size from the metrics":      {oneServer, llmsim.EngineOptions{Metrics: true}, false, 0.65, 1},
		"size from cached tokens":    {oneServer, llmsim.EngineOptions{CachedTokens: true}, false, 0.7, 1},
		"size from the first tokens": {oneServer, llmsim.EngineOptions{}, true, 0.65, 1},
		"a pool":                     {`routes: {api: {urls: ["http://a.test/v1"]}}`, llmsim.EngineOptions{Metrics: true}, false, 0.65, 1},
		"no auto":                    {`routes: {api: {url: "http://a.test"}}`, llmsim.EngineOptions{Metrics: true}, true, 0, 0.4},
	} {
		t.Run(name, func(t *testing.T) {
			fixture.PlayFile(t, c.file, func(t *testing.T, s *fixture.Stage) {
				c.engine.CacheTokens = 100_000
				engine := startEngine(s, "a.test", c.engine)
				longest := runAgents(s, 8, 14, c.stream)
				if rate := hitRate(engine); rate < c.min || rate > c.max || longest > 80*time.Second {
					t.Errorf("%.2f of the tokens were cached, and a call took %v", rate, longest)
				}
			})
		})
	}
}

func TestViaHoldsNothingWhilePromptsFit(t *testing.T) {
	fixture.PlayFile(t, `routes: {api: {urls: ["http://a.test", "http://b.test"]}}`, func(t *testing.T, s *fixture.Stage) {
		options := llmsim.EngineOptions{CacheTokens: 200_000, Metrics: true, CachedTokens: true}
		a, b := startEngine(s, "a.test", options), startEngine(s, "b.test", options)
		longest := runAgents(s, 8, 10, true)
		if rate := hitRate(a, b); rate < 0.85 || longest > 6*time.Second || min(a.Totals().Calls, b.Totals().Calls) < 30 {
			t.Errorf("%.2f of the tokens were cached, a call took %v, and the servers got %+v and %+v", rate, longest, a.Totals(), b.Totals())
		}
	})
}

// underPressure fills the cache of a.test with three conversations that go on for minutes, while scene runs.
func underPressure(t *testing.T, keys string, scene func(t *testing.T, s *fixture.Stage)) {
	t.Helper()
	fixture.PlayFile(t, `routes: {api: {`+keys+`}}`, func(t *testing.T, s *fixture.Stage) {
		startEngine(s, "a.test", llmsim.EngineOptions{CacheTokens: 100_000, Metrics: true, CachedTokens: true})
		var agents sync.WaitGroup
		done := make(chan struct{})
		for agent := range 3 {
			agents.Go(func() {
				for turn := 0; ; turn++ {
					_, body := prompt(agent+1, 55, 300+70*agent).Request(true, true)
					grown := strings.TrimSuffix(string(body), "]}") + strings.Repeat(`,{"role":"user","content":""}`, turn) + "]}"
					s.StartViaRequest(http.MethodPost, "/via/api/v1/chat/completions", grown).Want(t, 200, "")
					select {
					case <-done:
						return
					case <-time.After(time.Second):
					}
				}
			})
		}
		time.Sleep(40 * time.Second)
		defer agents.Wait()
		defer close(done)
		scene(t, s)
	})
}

func TestViaBoundsAHold(t *testing.T) {
	const server = `url: "http://a.test", max_concurrent: auto`
	for name, c := range map[string]struct {
		keys    string
		blocks  int
		headers []string
		hold    time.Duration
	}{
		"a large prompt":   {server, 30, nil, time.Minute},
		"max_wait":         {server + ", max_wait: 100", 30, nil, 20 * time.Second},
		"client's timeout": {server, 30, []string{"X-Stainless-Timeout", "60"}, 30 * time.Second},
		"idempotency key":  {server, 30, []string{"Idempotency-Key", "k"}, time.Minute},
		"a short prompt":   {server, 3, nil, 0},
		"high priority":    {server, 30, []string{"X-Aqueduct-Priority", "high"}, 0},
		"a light user":     {server, 30, []string{"X-Aqueduct-User-ID", "light"}, 0},
		"spill_after":      {`backends: [{url: "http://a.test"}, {url: "http://target.test", spill_after: 5s}]`, 30, nil, time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			underPressure(t, c.keys, func(t *testing.T, s *fixture.Stage) {
				call := startTurn(s, prompt(9, c.blocks, 10), true, c.headers...).Want(t, 200, "[DONE]")
				if call.Took < c.hold*3/4 || call.Took > c.hold+8*time.Second { // protection shrinks before the bound
					t.Errorf("the call took %v, want a hold of %v", call.Took, c.hold)
				}
			})
		})
	}
}

func TestViaPassesAndCancelsHeldCalls(t *testing.T) {
	underPressure(t, `urls: ["http://a.test"]`, func(t *testing.T, s *fixture.Stage) {
		var held []*fixture.ViaCall
		for i := range 100 { // more than the window of a tenant queue
			held = append(held, startTurn(s, prompt(10+i, 30, 10), true))
		}
		if short := startTurn(s, prompt(8, 1, 10), true).Want(t, 200, "[DONE]"); short.Took > 2*time.Second {
			t.Errorf("a short call took %v behind held ones", short.Took)
		}
		time.Sleep(20 * time.Second)
		for _, c := range held {
			if c.HangUp(); c.Wait().Err == nil {
				t.Fatalf("a held call has ended with %d", c.Status)
			}
		}
		async := startTurn(s, prompt(7, 30, 10), false, "Prefer", "respond-async").Want(t, 202, "")
		time.Sleep(10 * time.Second)
		if j := s.Get(async.ID()); j.Status != "completed" {
			t.Errorf("an asynchronous call is %s", j.Status)
		}
	})
}

// chatOf returns the body of a chat with the given number of messages, each of the given size.
func chatOf(conversation, messages, tokens int, members string) string {
	list := make([]string, messages)
	for i := range list {
		list[i] = `{"role":"user","content":"` + strings.Repeat(fmt.Sprintf("%02d%02d", conversation, i), tokens) + `"}`
	}
	return `{"model":"m",` + members + `"messages":[` + strings.Join(list, ",") + `]}`
}

func TestViaKeepsAShortConversationAtOneServer(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		startModelServer(s, "a.test", time.Second, nil)
		startModelServer(s, "b.test", time.Second, nil)
		var before []string
		for turn := range 4 {
			calls, after := make([]*fixture.ViaCall, 5), make([]string, 5)
			for i := range calls {
				k := (i + turn) % len(calls) // another order in each turn
				calls[k] = s.StartViaRequest(http.MethodPost, "/via/api/chat/completions", chatOf(k, 1+2*turn, 10, ""))
			}
			for i, c := range calls {
				after[i] = c.Want(t, 200, "").Body
			}
			if turn > 0 && !slices.Equal(before, after) || !slices.Contains(after, "a.test") || !slices.Contains(after, "b.test") {
				t.Errorf("the conversations went to %v, and then to %v", before, after)
			}
			before = after
		}
	}, fixture.RouteWithTwoURLs(0))
}

func twoKeys() func(*node.Config) {
	return fixture.RouteWith(node.Backend{URL: "http://a.test", APIKey: "key-a"}, node.Backend{URL: "http://b.test", APIKey: "key-b"})
}

func TestViaLongConversationWaitsForItsAPIKey(t *testing.T) {
	for tokens, wantMoves := range map[int]bool{20_000: false, 100: true} {
		fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
			s.FromLoopback()
			for _, host := range []string{"a.test", "b.test"} {
				startModelServer(s, host, 500*time.Millisecond, limitedBy(perMinute(20)))
			}
			var group sync.WaitGroup
			moves, start := make([]int, 3), time.Now() // one API key has two conversations
			for agent := range moves {
				group.Go(func() {
					var backend string
					for turn := range 13 {
						c := s.StartViaRequest(http.MethodPost, "/via/api/chat/completions", chatOf(agent, 1+turn, tokens, "")).Want(t, 200, "")
						if turn > 0 && c.Body != backend {
							moves[agent]++
						}
						backend = c.Body
					}
				})
			}
			group.Wait()
			if moved := slices.Max(moves) > 0; moved != wantMoves || time.Since(start) > 75*time.Second {
				t.Errorf("turns of %d tokens changed keys %v times, and took %v", tokens, moves, time.Since(start))
			}
		}, twoKeys())
	}
}

func TestViaLongConversationReturnsToTheAPIKeyThatRejectedIt(t *testing.T) {
	for wait, wantMove := range map[string]bool{"2": false, "40": true} {
		fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
			s.FromLoopback()
			var rejected sync.Once
			for _, host := range []string{"a.test", "b.test"} {
				startModelServer(s, host, time.Second, func(r nodetest.Request) (reply nodetest.Reply, refused bool) {
					reply = nodetest.Status(200)
					if strings.Contains(string(r.Body), "0101") {
						rejected.Do(func() { reply, refused = nodetest.Status(429).With("Retry-After", wait), true })
					}
					return reply, refused
				})
			}
			first := s.StartViaRequest(http.MethodPost, "/via/api/chat/completions", chatOf(1, 1, 10_000, "")).Want(t, 200, "")
			second := s.StartViaRequest(http.MethodPost, "/via/api/chat/completions", chatOf(1, 2, 10_000, "")).Want(t, 200, "")
			if moved := first.Body != second.Body; moved != wantMove || second.Took > 5*time.Second {
				t.Errorf("after Retry-After: %s, the turns went to %s and %s in %v", wait, first.Body, second.Body, second.Took)
			}
		}, twoKeys())
	}
}

func TestViaNamedSessionKeepsItsBackendThroughARestart(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		startModelServer(s, "a.test", time.Second, nil)
		startModelServer(s, "b.test", time.Second, nil)
		turn := func(messages int) (backends []string) {
			for i := range 24 {
				name := fmt.Sprint("session-", i)
				members, headers := "", []string{[]string{"X-Claude-Code-Session-Id", "session-id", "session_id", "X-Other"}[i%4], name}
				if i%4 == 3 {
					members = `"prompt_cache_key":"` + name + `",`
				}
				body := chatOf(i, messages, 3000, members)
				backends = append(backends, s.StartViaRequest(http.MethodPost, "/via/api/chat/completions", body, headers...).Want(t, 200, "").Body)
			}
			return backends
		}
		before := turn(1)
		s.Node.Stop()
		s.Node.Start()
		if after := turn(2); !slices.Equal(before, after) || !slices.Contains(before, "a.test") || !slices.Contains(before, "b.test") {
			t.Errorf("the sessions went to %v, and then to %v", before, after)
		}
	}, fixture.RouteWithTwoURLs(0))
}

func TestViaServerWithAnAPIKeyKeepsAuto(t *testing.T) {
	for _, models := range []map[string]string{nil, {llmsim.EngineModel: llmsim.EngineModel}} {
		fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
			s.FromLoopback()
			startEngine(s, "a.test", llmsim.EngineOptions{APIKey: "k"})
			time.Sleep(5 * time.Second)
			var heavy []*fixture.ViaCall
			for i := range 60 {
				heavy = append(heavy, startTurn(s, prompt(i, 3, 10), true, "X-Aqueduct-User-ID", "heavy"))
			}
			if light := startTurn(s, prompt(99, 1, 1), true, "X-Aqueduct-User-ID", "light").Want(t, 200, ""); light.Took > 3*time.Second {
				t.Errorf("with the models %v, a light user waited %v", models, light.Took)
			}
			fixture.WantAllServed(t, heavy)
		}, fixture.RouteWith(node.Backend{URL: "http://a.test", APIKey: "k", Models: models}))
	}
}

// SGLang states its cache's size only with its API key, and would cache Claude Code's billing line as a part of the prompt.
func TestViaServesSGLangWithTheClientsAPIKey(t *testing.T) {
	for route, pooled := range map[string]bool{`urls: ["http://a.test"]`: true, `url: "http://a.test", max_concurrent: auto`: false} {
		fixture.PlayFile(t, "routes: {api: {"+route+"}}", func(t *testing.T, s *fixture.Stage) {
			var sizeRead, billed atomic.Bool
			serveAt(s, "a.test", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				body, _ := io.ReadAll(r.Body)
				switch {
				case r.Header.Get("Authorization") != "Bearer secret":
					w.WriteHeader(http.StatusUnauthorized)
				case r.URL.Path == "/v1/models":
					fmt.Fprint(w, `{"object":"list","data":[{"id":"m","object":"model","owned_by":"sglang"}]}`)
				case r.URL.Path == "/server_info":
					sizeRead.Store(true)
				case r.Method == http.MethodPost:
					billed.Store(strings.Contains(string(body), "cch="))
				}
			}))
			call := `{"model":"m","system":"x-anthropic-billing-header: cch=1;","messages":[{"content":"` + strings.Repeat("word ", 3000) + `"}]}`
			for range 3 {
				s.StartViaRequest(http.MethodPost, "/via/api/v1/messages", call, "Authorization", "Bearer secret").Want(t, 200, "")
				time.Sleep(2 * time.Second)
			}
			if !sizeRead.Load() || pooled && billed.Load() {
				t.Errorf("%s: the size was read: %v; the billing line was sent: %v", route, sizeRead.Load(), billed.Load())
			}
		})
	}
}
