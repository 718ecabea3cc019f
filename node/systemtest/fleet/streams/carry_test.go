package streams_test

import (
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func TestTokensDoNotPassTheOwner(t *testing.T) {
	play(t, "static", func(t *testing.T, s *scene) {
		var c *fixture.ViaCall
		traffic := s.bytesOf(s.owner.Machine, func() { c = s.ask(s.Node, "ada", 300).Wait() })
		wantWhole(t, 300, c)
		if _, _, r := s.model.state(); carrierOf(c) != s.Node.Name || r.from != s.Node.Machine.Addr().String() || r.body != question {
			t.Errorf("%q has carried the call, and the model has got %+v", carrierOf(c), r)
		}
		if passed := strings.Count(traffic, `"content":"t`); passed > 15 {
			t.Errorf("%d of 300 tokens have passed the owner", passed)
		}
		result := s.jobOf("ada").Result
		if !result.BodyTruncated || result.Body == "" || !strings.HasPrefix(c.Body, result.Body) {
			t.Errorf("the job's result is not a marked start of the answer: %+v", result)
		}
		if !strings.Contains(string(result.Headers), "X-Aquifer-Cluster-Carrier: "+s.Node.Name) {
			t.Errorf("the job's result does not name its carrier: %s", result.Headers)
		}
		s.wantUsage("ada", 1, 300)
	}, withSlots(4))
}

// Each case runs at the owner, which carries nothing, and then at another node.
func TestCarriedStreamEndsLikeAnyOther(t *testing.T) {
	hangUp := func(_ *scene, c *fixture.ViaCall, _ string) { c.HangUp() }
	cancel := func(s *scene, _ *fixture.ViaCall, user string) {
		if _, err := s.Node.Client().Cancel(s.T.Context(), s.jobOf(user).JobID); err != nil {
			s.T.Error(err)
		}
	}
	cases := map[string]struct {
		tokens    int
		headers   []string
		interrupt func(s *scene, c *fixture.ViaCall, user string)
	}{
		"no usage":             {tokens: 70, headers: []string{"End", "no usage"}},
		"no tokens":            {},
		"error after output":   {tokens: 70, headers: []string{"End", "error"}},
		"error before output":  {headers: []string{"End", "error"}},
		"broken connection":    {tokens: 70, headers: []string{"End", "break"}},
		"timeout":              {tokens: 70, headers: []string{"End", "hang"}},
		"timeout in prefill":   {tokens: 70, headers: []string{"Prefill", "100"}},
		"cancelled":            {tokens: 100, interrupt: cancel},
		"cancelled in prefill": {tokens: 70, headers: []string{"Prefill", "10"}, interrupt: cancel},
		"hang-up":              {tokens: 100, interrupt: hangUp},
		"hang-up in prefill":   {tokens: 70, headers: []string{"Prefill", "10"}, interrupt: hangUp},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			play(t, "static", func(t *testing.T, s *scene) {
				var stories []string
				for _, n := range []*nodetest.Node{s.owner, s.Node} {
					call := s.ask(n, n.Name, c.tokens, c.headers...)
					if c.interrupt != nil {
						time.Sleep(5*time.Second + gap/10)
						c.interrupt(s, call, n.Name)
					}
					call.Wait()
					time.Sleep(time.Second)
					open, _, r := s.model.state()
					if open != 0 || r.from != n.Machine.Addr().String() {
						t.Errorf("%s: %d requests are open, and the last came from %s", n.Name, open, r.from)
					}
					stories = append(stories, fmt.Sprint(call.Status, " ", len(call.Body), " bytes, broken ", call.Err != nil, ", ",
						call.Took.Round(time.Second), "; ", fixture.Story(s.jobOf(n.Name)), "; ", s.usageOf(n.Name)))
				}
				if stories[0] != stories[1] {
					t.Errorf("\nat the owner: %s\ncarried:      %s", stories[0], stories[1])
				}
			}, withSlots(4), func(c *node.Config) { c.Targets.Default.Timeout = 20 * time.Second })
		})
	}
}

func TestCarriedCallFailsOver(t *testing.T) {
	rejections := map[string]http.HandlerFunc{
		"429": func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "busy", http.StatusTooManyRequests) },
		"in a 200": func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Content-Type", "text/event-stream")
			fmt.Fprint(w, "event: error\ndata: {\"type\":\"error\",\"error\":{\"type\":\"overloaded_error\"}}\n\n")
			_ = http.NewResponseController(w).Flush()
			<-r.Context().Done()
		},
	}
	for name, reject := range rejections {
		t.Run(name, func(t *testing.T) {
			play(t, "static", func(t *testing.T, s *scene) {
				var requests atomic.Int64
				s.model.setIntercept(func(w http.ResponseWriter, r *http.Request) bool {
					first := requests.Add(1) == 1
					if first {
						reject(w, r)
					}
					return first
				})
				c := s.ask(s.Node, "ada", 50)
				wantWhole(t, 50, c)
				if carrierOf(c) == "" || requests.Load() != 2 || strings.Contains(c.Body, "overloaded") {
					t.Errorf("%q has carried %d requests, and the client has got %.200s", carrierOf(c), requests.Load(), c.Body)
				}
				s.wantUsage("ada", 1, 50)
			}, withSlots(4))
		})
	}
}

func TestCarrierAddsItsOwnAPIKey(t *testing.T) {
	keyed := fixture.RouteWith(node.Backend{URL: "http://gpu.test", APIKey: fixture.PlantedKey, Models: map[string]string{"m": "renamed"}})
	play(t, "static", func(t *testing.T, s *scene) {
		s.model.setIntercept(func(_ http.ResponseWriter, r *http.Request) bool {
			r.Header.Set("Padding", r.Header.Get("Authorization")+r.URL.Query().Get("key")) // the model quotes the key
			return false
		})
		for _, path := range []string{"/v1/chat/completions", "/v1/chat/completions?key=" + fixture.APIToken} {
			headers := []string{"Tokens", "30"}
			if !strings.Contains(path, "?") {
				headers = append(headers, "Authorization", "Bearer "+fixture.APIToken)
			}
			var c *fixture.ViaCall
			traffic := s.bytesOf(s.owner.Machine, func() { c = s.post(s.Node, path, question, headers...).Wait() })
			wantWhole(t, 30, c)
			_, _, r := s.model.state()
			if !strings.Contains(r.url+r.header.Get("Authorization"), fixture.PlantedKey) || !strings.Contains(r.body, `"renamed"`) {
				t.Errorf("the model has got %+v", r)
			}
			if carrierOf(c) == "" || strings.Contains(traffic+c.Body, fixture.PlantedKey) {
				t.Errorf("%q has carried %s, or the key has left it: %.200s", carrierOf(c), path, c.Body)
			}
		}
	}, keyed, fixture.RequiresToken)
}

func TestOwnerCarriesWhatAnotherNodeCannot(t *testing.T) {
	cases := map[string]func(s *scene) (headers []string){
		"a repeat can join": func(*scene) []string { return []string{"Idempotency-Key", "k"} },
		"backend unreachable": func(s *scene) []string {
			time.Sleep(3 * time.Minute) // a request on an idle connection may arrive, so no node can send it again
			s.Net.Cut(s.Node.Machine, s.Net.Machine("gpu.test"))
			return nil
		},
		"API key outdated": func(s *scene) []string {
			s.Node.Stop()
			s.Node.Configure(withKey("sk-outdated"))
			s.Node.Start()
			time.Sleep(10 * time.Second)
			return nil
		},
		"backend unknown": func(s *scene) []string {
			s.Node.Stop()
			s.Node.Configure(fixture.RouteWith(node.Backend{URL: "http://other.test"}))
			s.Node.Start()
			time.Sleep(10 * time.Second)
			return nil
		},
	}
	for name, prepare := range cases {
		t.Run(name, func(t *testing.T) {
			play(t, "static", func(t *testing.T, s *scene) {
				headers := prepare(s)
				c := s.ask(s.Node, "ada", 30, headers...)
				wantWhole(t, 30, c)
				if _, _, r := s.model.state(); carrierOf(c) != "" || r.from != s.owner.Machine.Addr().String() {
					t.Errorf("%q has carried the call, which came from %s", carrierOf(c), r.from)
				}
				if next := s.ask(s.Node, "bob", 30, headers...).Wait(); next.Took > 40*gap {
					t.Errorf("the next call took %v", next.Took)
				}
			}, withKey(fixture.PlantedKey), fixture.RequiresToken)
		})
	}
}

func withKey(key string) func(*node.Config) {
	return fixture.RouteWith(node.Backend{URL: "http://gpu.test", APIKey: node.Secret(key)})
}

func TestShortStreamsStayWithTheOwner(t *testing.T) {
	play(t, "static", func(t *testing.T, s *scene) {
		for range 30 {
			s.ask(s.Node, "ada", 3).Wait()
		}
		if by := carrierOf(s.ask(s.Node, "ada", 200)); by != "" {
			t.Errorf("%s has carried a call after 30 short ones", by)
		}
		if by := carrierOf(s.ask(s.Node, "ada", 200)); by == "" {
			t.Error("no node has carried a call after a long one")
		}
	}, withSlots(4))
}

func TestSlowClientOfACarrierFreesItsSlot(t *testing.T) {
	play(t, "static", func(t *testing.T, s *scene) {
		r, _ := http.NewRequestWithContext(t.Context(), http.MethodPost, s.Node.URL()+"/via/api/v1/chat/completions", strings.NewReader(question))
		r.Header = http.Header{"Tokens": {"100"}, "Padding": {strings.Repeat("x", 20_000)}}
		resp, err := s.Transport("slow.test").RoundTrip(r)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		if c := s.ask(s.Node, "bob", 10).Want(t, http.StatusOK, lastEvent); c.Took > 15*time.Second {
			t.Errorf("the next call took %v", c.Took)
		}
		var body strings.Builder
		if err := resp.Write(&body); err != nil || !strings.Contains(body.String(), lastEvent) {
			t.Errorf("the slow client has got %d bytes, and %v", body.Len(), err)
		}
	}, withSlots(1))
}
