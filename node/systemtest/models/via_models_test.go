package models_test

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// listingServer is a server of models. It responds to a call with its host and the model.
type listingServer struct {
	*nodetest.Server
	mu sync.Mutex
	modelBehaviour
}

type modelBehaviour struct {
	listed    []string
	unlisted  string // a model that it has and does not list
	llama     bool   // it accepts any model
	owner     string // its owned_by, unless that is llama.cpp's or vLLM's
	prefix    string // of its paths, before /v1
	key       string // the API key that it requires
	listDelay time.Duration
	inference *nodetest.Reply // replaces the response to every POST
}

func newListingServer(s *fixture.Stage, host string, b modelBehaviour) *listingServer {
	m := &listingServer{Server: s.Fleet.Target(host), modelBehaviour: b}
	m.Answer(func(r nodetest.Request) nodetest.Reply {
		m.mu.Lock()
		defer m.mu.Unlock()
		return m.reply(host, r)
	})
	return m
}

func (m *listingServer) change(edit func(*modelBehaviour)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	edit(&m.modelBehaviour)
}

func (b *modelBehaviour) reply(host string, r nodetest.Request) nodetest.Reply {
	switch model := modelOf(r); {
	case b.key != "" && r.Header.Get("Authorization") != "Bearer "+b.key:
		return nodetest.Status(http.StatusUnauthorized)
	case r.Path == b.prefix+"/v1/models":
		return nodetest.Text(b.list()).Late(b.listDelay)
	case r.Method != http.MethodPost:
		return nodetest.Status(http.StatusNotFound)
	case b.inference != nil:
		return *b.inference
	case b.llama || model == b.unlisted || slices.Contains(b.listed, strings.TrimSuffix(model, ":latest")+":latest") ||
		slices.Contains(b.listed, model):
		return nodetest.Text(host + " " + model)
	}
	return nodetest.Status(http.StatusNotFound).Body(`{"error":{"code":"model_not_found"}}`)
}

func (b *modelBehaviour) list() string {
	owner := cmp.Or(b.owner, map[bool]string{true: "llamacpp", false: "vllm"}[b.llama])
	var entries []string
	for _, id := range b.listed {
		entries = append(entries, fmt.Sprintf(`{"id":%q,"object":"model","owned_by":%q}`, id, owner))
	}
	return `{"object":"list","data":[` + strings.Join(entries, ",") + `]}`
}

func modelOf(r nodetest.Request) string {
	var body struct{ Model string }
	_ = json.Unmarshal(r.Body, &body)
	return body.Model
}

// posts counts the users' calls and the probes that the server has got.
func (m *listingServer) posts() (calls, probes int) {
	for _, r := range m.Requests() {
		switch {
		case r.Method != http.MethodPost:
		case strings.Contains(string(r.Body), `"max_tokens":1`):
			probes++
		default:
			calls++
		}
	}
	return calls, probes
}

func llamaWith(model string) modelBehaviour {
	return modelBehaviour{listed: []string{model}, llama: true}
}

func modelsOn(list ...string) modelBehaviour { return modelBehaviour{listed: list} }

// serveRoute restarts the node with the route "api", so that the node starts after its backends.
func serveRoute(s *fixture.Stage, route node.Route) {
	s.Node.Stop()
	s.Node.Configure(func(c *node.Config) { c.Routes = map[string]node.Route{"api": route} })
	s.Node.Start()
}

func twoURLs() node.Route { return node.Route{URLs: "http://a.test http://b.test"} }

func twoBackends() node.Route {
	return node.Route{Backends: []node.Backend{{URL: "http://a.test"}, {URL: "http://b.test"}}}
}

// wantServedBy makes several calls at once, and checks that a host serves them all.
func wantServedBy(s *fixture.Stage, host, model string, headers ...string) {
	s.T.Helper()
	var calls []*fixture.ViaCall
	for range 6 {
		calls = append(calls, s.StartModelCall(model, headers...))
	}
	for _, c := range calls {
		c.Want(s.T, http.StatusOK, host+" ")
	}
}

func TestFirstCallsWaitForTheModelLists(t *testing.T) {
	for name, route := range map[string]node.Route{"urls": twoURLs(), "backends": twoBackends()} {
		t.Run(name, func(t *testing.T) {
			fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
				newListingServer(s, "a.test", llamaWith("small"))
				newListingServer(s, "b.test", modelBehaviour{listed: []string{"large"}, llama: true, listDelay: 2 * time.Second})
				serveRoute(s, route)
				large := s.StartModelCall("large")
				if small := s.StartModelCall("small").Want(t, 200, "a.test"); small.Took > time.Second {
					t.Errorf("a call waited %v for the list of a backend that it does not need", small.Took)
				}
				large.Want(t, 200, "b.test")
				wantServedBy(s, "a.test", "small")
				wantServedBy(s, "b.test", "large")
			})
		})
	}
}

func TestWaitForAModelListIsBounded(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		for _, host := range []string{"a.test", "b.test"} {
			newListingServer(s, host, modelBehaviour{llama: true, listDelay: time.Hour})
		}
		serveRoute(s, twoBackends())
		if c := s.StartModelCall("m").Want(t, 200, "m"); c.Took > 6*time.Second {
			t.Errorf("the call took %v", c.Took)
		}
		time.Sleep(10 * time.Second)
		if c := s.StartModelCall("m").Want(t, 200, "m"); c.Took > 0 {
			t.Errorf("a later call waited again, for %v", c.Took)
		}
	})
}

func TestModelListIsFetchedWithTheClientsKeyAndPrefix(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		for _, name := range []string{"a", "b"} {
			newListingServer(s, name+".test", modelBehaviour{listed: []string{name}, llama: true, key: "k", prefix: "/openai"})
		}
		serveRoute(s, twoBackends())
		for _, name := range []string{"a", "a", "b", "b"} {
			s.StartViaRequest(http.MethodPost, "/via/api/openai/v1/responses", `{"model":"`+name+`"}`, "Authorization", "Bearer k").
				Want(t, 200, name+".test")
		}
		s.StartViaRequest(http.MethodGet, "/via/api/openai/v1/models", "", "Authorization", "Bearer k").Want(t, 200, `"first_id":"a"`)
		s.StartViaRequest(http.MethodGet, "/via/api/openai/v1/models", "", "Authorization", "Bearer other").Want(t, 401, "")
	})
}

func TestModelThatNoListHasIsTriedAtEachBackend(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		a := newListingServer(s, "a.test", modelsOn("llama3:latest"))
		newListingServer(s, "b.test", modelBehaviour{listed: []string{"x"}, unlisted: "alias"})
		serveRoute(s, twoBackends())
		wantServedBy(s, "a.test", "llama3")
		wantServedBy(s, "b.test", "alias")
		if calls, _ := a.posts(); calls > 6+1 {
			t.Errorf("a.test got %d calls for a model that it had refused", calls-6)
		}
		for range 3 {
			if c := s.StartModelCall("nowhere").Want(t, 404, "model_not_found"); c.Took > 0 {
				t.Errorf("the error took %v", c.Took)
			}
		}
	})
}

func TestModelListsFollowTheBackends(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		a, b := newListingServer(s, "a.test", llamaWith("one")), newListingServer(s, "b.test", llamaWith("two"))
		serveRoute(s, twoBackends())
		wantServedBy(s, "a.test", "one")
		a.change(func(m *modelBehaviour) { *m = llamaWith("three") })
		b.change(func(m *modelBehaviour) { *m = llamaWith("one") })
		time.Sleep(62 * time.Second)
		wantServedBy(s, "b.test", "one")

		b.Stop()
		s.StartModelCall("one").Want(t, http.StatusBadGateway, "")
		b.change(func(m *modelBehaviour) { *m = llamaWith("four") })
		b.Start()
		time.Sleep(time.Second)
		wantServedBy(s, "b.test", "four")
	})
}

func TestRouteListsTheModelsOfAllBackends(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		newListingServer(s, "a.test", modelsOn("shared", "org/a"))
		newListingServer(s, "b.test", modelsOn("shared", "b"))
		newListingServer(s, "c.test", modelsOn("large-eu", "hidden"))
		serveRoute(s, node.Route{Backends: []node.Backend{
			{URL: "http://a.test"}, {URL: "http://b.test"}, {URL: "http://c.test", Models: map[string]string{"large": "large-eu"}},
		}})
		get := func(path string) *fixture.ViaCall {
			return s.StartViaRequest(http.MethodGet, "/via/api/v1/models"+path, "")
		}
		var list struct{ Data []struct{ ID string } }
		_ = json.Unmarshal([]byte(get("").Want(t, 200, "").Body), &list)
		if got := fmt.Sprint(list.Data); got != "[{b} {large} {org/a} {shared}]" {
			t.Errorf("got %s", got)
		}
		get("/org%2Fa").Want(t, 200, `"owned_by":"vllm"`)
		get("/large").Want(t, 200, `"id":"large"`)
		get("/hidden").Want(t, 404, "")
	})
}

func TestBackendsWithoutModelsServeTheirOwnPaths(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		const cars = `{"data":[{"id":"golf"}]}`
		a, b := s.Fleet.Target("a.test"), s.Fleet.Target("b.test")
		a.Reply(nodetest.Text(cars))
		b.Reply(nodetest.Text(cars))
		sent := func() int { return len(a.Requests()) + len(b.Requests()) }
		serveRoute(s, twoURLs())
		s.StartVia().WantBody(t, cars)
		time.Sleep(time.Hour)
		if sent() != 1 {
			t.Errorf("one call caused %d requests", sent())
		}
		s.StartViaRequest(http.MethodGet, "/via/api/v1/models", "").WantBody(t, cars)
		before := sent()
		s.StartViaRequest(http.MethodGet, "/via/api/v1/models", "").WantBody(t, cars)
		if sent() != before+1 {
			t.Errorf("the second call for /v1/models caused %d requests", sent()-before)
		}
	})
}

func TestBackendGetsItsOwnNameForTheModel(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		a := newListingServer(s, "a.test", modelBehaviour{llama: true})
		serveRoute(s, node.Route{Backends: []node.Backend{
			{URL: "http://a.test/deployments/fixed", Models: map[string]string{"large": "large-eu"}},
		}})
		for _, prompt := range []string{"Hi", strings.Repeat("x", 1<<20)} {
			s.StartViaRequest(http.MethodPost, "/via/api/chat/completions", `{"input":"`+prompt+`", "model":"large"}`).Want(t, 200, "")
			all := a.Requests()
			if r := all[len(all)-1]; string(r.Body) != `{"input":"`+prompt+`", "model":"large-eu"}` || r.Path != "/deployments/fixed/chat/completions" {
				t.Errorf("got %s with the model %q", r.Path, modelOf(r))
			}
		}
		s.StartViaRequest(http.MethodPost, "/via/api/messages/count_tokens", `{"model":"large"}`).Want(t, 200, "large-eu")
	})
}
