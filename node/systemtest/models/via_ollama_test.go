package models_test

import (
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

// ollamaServer has room for one model, and runs one call at a time.
type ollamaServer struct {
	mu     sync.Mutex
	models []string
	loaded string
	freeAt time.Time
}

func (o *ollamaServer) respond(r nodetest.Request) nodetest.Reply {
	o.mu.Lock()
	defer o.mu.Unlock()
	var request struct{ Model, Name string }
	_ = json.Unmarshal(r.Body, &request)
	model, ok := request.Model+request.Name, nodetest.Status(200)
	switch {
	case r.Path == "/v1/models":
		var entries []string
		for _, name := range o.models {
			entries = append(entries, `{"id":"`+name+`:latest","object":"model","owned_by":"library"}`)
		}
		return ok.Body(`{"object":"list","data":[` + strings.Join(entries, ",") + `]}`)
	case r.Path == "/api/ps":
		return ok.Body(`{"models":[{"name":"` + o.loaded + `:latest","size":1000000000}]}`)
	case model == "::":
		return nodetest.Status(400).Body(`{"error":"name is invalid"}`)
	case !slices.Contains(o.models, model):
		return nodetest.Status(404).Body(`{"error":"model '` + model + `' not found"}`)
	case r.Host+r.Path == "b.test/api/delete" && model == "n":
		return nodetest.Reset()
	case r.Path == "/api/delete":
		o.models = slices.DeleteFunc(o.models, func(name string) bool { return name == model })
	case r.Path == "/api/chat":
		took := max(time.Until(o.freeAt), 0) + time.Second
		if strings.Contains(string(r.Body), "tools") {
			took += time.Minute
		}
		o.loaded, o.freeAt = model, time.Now().Add(took)
		ok = ok.Late(took)
	}
	return ok.Body(fmt.Sprintf(`{"message":{"content":%q},"done":true}`, r.Host))
}

// playOllama runs a test with two servers. a.test has loaded m, and b.test n. Only b.test has emb, and it fails to delete n.
func playOllama(t *testing.T, test func(*testing.T, *fixture.Stage)) {
	t.Helper()
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Fleet.Target("a.test").Answer((&ollamaServer{models: []string{"m", "n"}, loaded: "m"}).respond)
		s.Fleet.Target("b.test").Answer((&ollamaServer{models: []string{"m", "n", "emb"}, loaded: "n"}).respond)
		time.Sleep(5 * time.Second)
		test(t, s)
	}, fixture.RouteWith(node.Backend{URL: "http://a.test"}, node.Backend{URL: "http://b.test"}))
}

func callOllama(s *fixture.Stage, method, path, body string) *fixture.ViaCall {
	return s.StartViaRequest(method, "/via/api"+path, body, "User-Agent", "ollama/0.24.0")
}

func TestOllamaLoadsAModelAgainOnlyForABurst(t *testing.T) {
	playOllama(t, func(t *testing.T, s *fixture.Stage) {
		chat := func(model rune) *fixture.ViaCall {
			return callOllama(s, http.MethodPost, "/api/chat", `{"model":"`+string(model)+`"}`)
		}
		for _, model := range "nnmmmnmnn" {
			chat(model).Want(t, 200, map[rune]string{'m': "a.test", 'n': "b.test"}[model])
			time.Sleep(time.Millisecond)
		}
		var burst []*fixture.ViaCall
		for range 24 {
			burst = append(burst, chat('m'))
		}
		atB := slices.DeleteFunc(burst, func(c *fixture.ViaCall) bool { return strings.Contains(c.Want(t, 200, "").Body, "a.test") })
		if len(atB) < 8 {
			t.Errorf("the second server got %d of 24 calls", len(atB))
		}
	})
}

func TestOllamaCommandsReachTheServersThatHaveTheModel(t *testing.T) {
	playOllama(t, func(t *testing.T, s *fixture.Stage) {
		for range 2 {
			callOllama(s, http.MethodPost, "/api/show", `{"model":"","name":"emb"}`).Want(t, 200, "b.test")
			callOllama(s, http.MethodGet, "/v1/models/emb", "").Want(t, 200, `"id":"emb"`)
		}
		for _, body := range []string{`{"model":"","name":"m"}`, `{"model":"emb"}`} {
			callOllama(s, http.MethodDelete, "/api/delete", body).Want(t, 200, "")
			callOllama(s, http.MethodPost, "/api/show", body).Want(t, 404, "not found")
			callOllama(s, http.MethodDelete, "/api/delete", body).Want(t, 404, "not found")
		}
		callOllama(s, http.MethodDelete, "/api/delete", `{"model":"n"}`).Want(t, 424, "b.test")
		callOllama(s, http.MethodDelete, "/api/delete", `{"model":"::"}`).Want(t, 400, "invalid")
	})
}

func TestOllamaMayBeSilentDuringAToolCall(t *testing.T) {
	playOllama(t, func(t *testing.T, s *fixture.Stage) {
		callOllama(s, http.MethodPost, "/api/chat", `{"model":"m"}`).Want(t, 200, "a.test")
		time.Sleep(time.Second)
		callOllama(s, http.MethodPost, "/api/chat", `{"model":"m","tools": [{}]}`).Want(t, 200, "a.test")
	})
}

// playOllamaStart runs a test on a node that has asked neither server yet. b.test responds later than a.test, and has loaded n.
func playOllamaStart(t *testing.T, test func(t *testing.T, s *fixture.Stage, b *nodetest.Server)) {
	t.Helper()
	fixture.PlayFile(t, `routes: {api: {urls: ["http://a.test", "http://b.test"]}}`, func(t *testing.T, s *fixture.Stage) {
		s.Fleet.Target("a.test").Answer((&ollamaServer{models: []string{"m", "n"}, loaded: "m"}).respond)
		b, slow := s.Fleet.Target("b.test"), &ollamaServer{models: []string{"m", "n"}, loaded: "n"}
		b.Answer(func(r nodetest.Request) nodetest.Reply { return slow.respond(r).Late(100 * time.Millisecond) })
		test(t, s, b)
	})
}

func TestFirstOllamaCallFindsTheLoadedModel(t *testing.T) {
	playOllamaStart(t, func(t *testing.T, s *fixture.Stage, _ *nodetest.Server) {
		if c := callOllama(s, http.MethodPost, "/api/chat", `{"model":"n"}`).Want(t, 200, "b.test"); c.Took > 500*time.Millisecond {
			t.Errorf("the call took %v", c.Took)
		}
	})
}

func TestOllamaRemovalIncludesAServerThatHasNotRespondedYet(t *testing.T) {
	playOllamaStart(t, func(t *testing.T, s *fixture.Stage, _ *nodetest.Server) {
		callOllama(s, http.MethodDelete, "/api/delete", `{"model":"m"}`).Want(t, 200, "")
		time.Sleep(time.Second)
		callOllama(s, http.MethodPost, "/api/show", `{"model":"m"}`).Want(t, 404, "not found")
	})
	playOllamaStart(t, func(t *testing.T, s *fixture.Stage, b *nodetest.Server) {
		b.Stop()
		callOllama(s, http.MethodDelete, "/api/delete", `{"model":"m"}`).Want(t, 424, "b.test")
	})
}
