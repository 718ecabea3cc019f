// Package streams_test tests the streams that the node with the client carries for their owner.
package streams_test

import (
	"cmp"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func TestMain(m *testing.M) { fixture.Main(m) }

const (
	gap          = 100 * time.Millisecond // between two tokens
	promptTokens = 7
	question     = `{"model":"m","stream":true,"messages":[{"role":"user","content":"hello"}]}`
	lastEvent    = "data: [DONE]\n\n"
)

// model is a server whose streams a request's headers describe: Tokens, Prefill in seconds, and End.
type model struct {
	mu         sync.Mutex
	open, most int
	requests   []request
	intercept  func(http.ResponseWriter, *http.Request) (done bool)
}

type request struct {
	from   string
	url    string
	header http.Header
	body   string
}

func (m *model) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.Header["Tokens"] == nil { // a probe
		http.NotFound(w, r)
		return
	}
	body, _ := io.ReadAll(r.Body)
	from, _, _ := strings.Cut(r.RemoteAddr, ":")
	m.mu.Lock()
	m.requests = append(m.requests, request{from, r.URL.String(), r.Header, string(body)})
	m.open++
	m.most = max(m.most, m.open)
	intercept := m.intercept
	m.mu.Unlock()
	defer func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.open--
	}()
	if intercept == nil || !intercept(w, r) {
		generate(w, r)
	}
}

func generate(w http.ResponseWriter, r *http.Request) {
	send := func(format string, args ...any) {
		fmt.Fprintf(w, format, args...)
		_ = http.NewResponseController(w).Flush()
	}
	tokens, _ := strconv.Atoi(r.Header.Get("Tokens"))
	prefill, _ := strconv.Atoi(r.Header.Get("Prefill"))
	if !ctxtime.Sleep(r.Context(), time.Duration(prefill)*time.Second) {
		return
	}
	w.Header().Set("Content-Type", "text/event-stream")
	send("data: {\"choices\":[{\"delta\":{\"role\":\"assistant\"}}]}\n\n")
	for i := range tokens {
		if !ctxtime.Sleep(r.Context(), gap) {
			return
		}
		send("data: {\"choices\":[{\"delta\":{\"content\":\"t%d%s\"}}]}\n\n", i, r.Header.Get("Padding"))
	}
	switch r.Header.Get("End") {
	case "break":
		panic(http.ErrAbortHandler)
	case "hang":
		<-r.Context().Done()
	case "error":
		send("data: {\"error\":{\"message\":\"out of memory\"}}\n\n")
	case "no usage":
		send("data: {\"choices\":[{\"delta\":{},\"finish_reason\":\"stop\"}]}\n\n" + lastEvent)
	default:
		send("data: {\"choices\":[{\"delta\":{},\"finish_reason\":\"stop\"}]}\n\n")
		send("data: {\"choices\":[],\"usage\":{\"prompt_tokens\":%d,\"completion_tokens\":%d}}\n\n", promptTokens, tokens)
		send(lastEvent)
	}
}

func (m *model) setIntercept(f func(http.ResponseWriter, *http.Request) bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.intercept = f
}

func (m *model) state() (open, most int, last request) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.open, m.most, m.requests[len(m.requests)-1]
}

// scene is a cluster of three nodes in front of the model gpu.test. The embedded stage uses one of the carriers.
type scene struct {
	*fixture.Cluster
	model    *model
	owner    *nodetest.Node
	carriers []*nodetest.Node
}

func withSlots(slots int) func(*node.Config) {
	return func(c *node.Config) {
		c.Routes = map[string]node.Route{"api": {URLs: "http://gpu.test", MaxConcurrent: slots}}
	}
}

func play(t *testing.T, provider string, test func(*testing.T, *scene), edit ...func(*node.Config)) {
	t.Helper()
	fixture.RunCluster(t, provider, 3, func(t *testing.T, r *fixture.Cluster) {
		s := &scene{Cluster: r, model: new(model)}
		defer fixture.StartServer(t, r.Fleet, "gpu.test", s.model.ServeHTTP)()
		time.Sleep(10 * time.Second) // until the nodes have counted each other
		name := s.ask(r.Node, "first", 0).Want(t, http.StatusOK, lastEvent).Header.Get("X-Aquifer-Cluster-Owner")
		i := slices.IndexFunc(r.Nodes, func(n *nodetest.Node) bool { return n.Name == name })
		if i < 0 {
			t.Fatalf("the route's owner is %q", name)
		}
		s.owner, s.carriers = r.Nodes[i], slices.Delete(slices.Clone(r.Nodes), i, i+1)
		r.Node = s.carriers[0]
		time.Sleep(3 * time.Second)
		test(t, s)
	}, edit...)
}

func (s *scene) post(n *nodetest.Node, path, body string, headers ...string) *fixture.ViaCall {
	return s.StartCallTo(http.MethodPost, n.URL()+"/via/api"+path, strings.NewReader(body), headers...)
}

// ask starts a user's streamed call at a node.
func (s *scene) ask(n *nodetest.Node, user string, tokens int, headers ...string) *fixture.ViaCall {
	headers = append(headers, "X-Aqueduct-Token", fixture.APIToken, "X-Aqueduct-User-Id", user, "Tokens", strconv.Itoa(tokens))
	return s.post(n, "/v1/chat/completions", question, headers...)
}

// askCarriers spreads calls over the nodes that do not own the route.
func (s *scene) askCarriers(calls int, user string, tokens int, headers ...string) (all []*fixture.ViaCall) {
	for i := range calls {
		all = append(all, s.ask(s.carriers[i%len(s.carriers)], user, tokens, headers...))
	}
	return all
}

func carrierOf(c *fixture.ViaCall) string { return c.Wait().Header.Get("X-Aquifer-Cluster-Carrier") }

func wantWhole(t *testing.T, tokens int, calls ...*fixture.ViaCall) {
	t.Helper()
	for _, c := range calls {
		if got := strings.Count(c.Want(t, http.StatusOK, lastEvent).Body, `"content"`); got != tokens {
			t.Errorf("an answer has %d of %d tokens", got, tokens)
		}
	}
}

// usageOf returns a user's usage in the whole cluster, once the nodes have exchanged it.
func (s *scene) usageOf(user string) string {
	s.T.Helper()
	time.Sleep(30 * time.Second)
	report, err := s.Node.Client().Usage(s.T.Context(), client.UsageQuery{UserID: user})
	if err != nil || len(report.Usage) > 1 {
		s.T.Fatalf("the usage of %s is %+v, %v", user, report, err)
	}
	row := cmp.Or(append(report.Usage, client.UsageRow{})...)
	return usage(row.Calls, row.Failures, row.InputTokens, row.OutputTokens)
}

func usage(calls, failures, input, output int64) string {
	return fmt.Sprintf("%d calls, %d failures, %d tokens in, %d out", calls, failures, input, output)
}

func (s *scene) wantUsage(user string, calls, tokensEach int64) {
	s.T.Helper()
	if got, want := s.usageOf(user), usage(calls, 0, calls*promptTokens, calls*tokensEach); got != want {
		s.T.Errorf("%s has %s; want %s", user, got, want)
	}
}

// jobOf returns the only job of a user.
func (s *scene) jobOf(user string) client.Job {
	s.T.Helper()
	ids := s.List(client.Query{UserID: user})
	if len(ids) != 1 {
		s.T.Fatalf("%s has the jobs %v", user, ids)
	}
	return s.Get(ids[0])
}

// bytesOf runs f, and returns what a machine has sent and received meanwhile.
func (s *scene) bytesOf(m *nodetest.Machine, f func()) (traffic string) {
	var mu sync.Mutex
	var all strings.Builder
	s.Net.Tap(func(tr nodetest.Traffic) {
		mu.Lock()
		defer mu.Unlock()
		if tr.From == m.Name() || tr.To == m.Name() {
			all.Write(tr.Data)
		}
	})
	f()
	s.Net.Tap(nil)
	mu.Lock()
	defer mu.Unlock()
	return all.String()
}
