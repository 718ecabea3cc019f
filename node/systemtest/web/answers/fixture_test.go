// Package answers_test tests the responses that a page resumes at a route's port.
package answers_test

import (
	"cmp"
	"compress/gzip"
	"context"
	"crypto/rand"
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
	"github.com/aquifer-fleet/aquifer/node/internal/routes/answers"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// site is a chat behind a route with replay.
type site struct {
	*nodetest.Fleet
	t *testing.T

	mu       sync.Mutex // guards the fields below
	requests []*http.Request
	running  int
}

func withReplay(c *node.Config) {
	c.Routes = map[string]node.Route{"chat": {URL: "http://backend.test", Listen: ":3000", Anonymous: true, Replay: true}}
	c.Targets.Default.RPS, c.Targets.Default.MaxConcurrent = 10_000, 100
}

func newSite(t *testing.T, f *nodetest.Fleet) *site {
	s := &site{Fleet: f, t: t}
	f.Net.MachineAt("backend.test", "10.0.0.1")
	t.Cleanup(fixture.StartServer(t, f, "backend.test", s.backend))
	return s
}

func atOneNode(t *testing.T, play func(*site, *nodetest.Node), edit ...func(*node.Config)) {
	nodetest.Run(t, func(t *testing.T, f *nodetest.Fleet) {
		play(newSite(t, f), f.Node("a", append([]func(*node.Config){withReplay}, edit...)...))
	})
}

func event(i, size int) string { return fmt.Sprintf("data: %0*d\n\n", size, i) }

func events(count, size int) string {
	var all strings.Builder
	for i := range count {
		all.WriteString(event(i, size))
	}
	return all.String()
}

// backend waits for think seconds, and then sends an event of size digits each second. Other parameters choose its headers and its end.
func (s *site) backend(w http.ResponseWriter, r *http.Request) {
	if !strings.HasPrefix(r.URL.Path, "/api/") {
		return
	}
	io.Copy(io.Discard, r.Body)
	s.mu.Lock()
	s.requests, s.running = append(s.requests, r), s.running+1
	s.mu.Unlock()
	defer func() { s.mu.Lock(); s.running--; s.mu.Unlock() }()
	query := r.URL.Query()
	number := func(name string) int { n, _ := strconv.Atoi(query.Get(name)); return n }
	ctxtime.Sleep(r.Context(), time.Duration(number("think"))*time.Second)
	w.Header().Set("Content-Type", cmp.Or(query.Get("type"), "text/event-stream"))
	w.Header().Set("Set-Cookie", "login=rotated")
	w.Header().Set("Cache-Control", "no-cache")
	w.Header().Set("Location", query.Get("to")+"?"+r.URL.RawQuery)
	w.Header()["Content-Encoding"] = query["coding"]
	send := func(text string) { io.WriteString(w, text) }
	if query.Has("gzip") {
		w.Header().Set("Content-Encoding", "gzip")
		zipped := gzip.NewWriter(w)
		defer zipped.Close()
		send = func(text string) { io.WriteString(zipped, text); zipped.Flush() }
	}
	w.WriteHeader(cmp.Or(number("status"), http.StatusOK))
	for i := 0; i < number("events") && r.Context().Err() == nil; i++ {
		send(event(i, number("size")))
		http.NewResponseController(w).Flush()
		ctxtime.Sleep(r.Context(), time.Second)
	}
	if query.Has("crash") {
		panic(http.ErrAbortHandler)
	}
}

// expectBackend checks how many requests the backend has got, and how many it still works on half a second later.
func (s *site) expectBackend(requests, running int) []*http.Request {
	s.t.Helper()
	time.Sleep(500 * time.Millisecond)
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.requests) != requests || s.running != running {
		s.t.Fatalf("the backend got %d requests and runs %d, want %d and %d", len(s.requests), s.running, requests, running)
	}
	return slices.Clone(s.requests)
}

// page is a marked request, as the script sends and resumes it.
type page struct {
	*site
	method, query, body, cookie, token, machine string
	accepts                                     string
	ordinary                                    bool

	id, secret, node string
	hangUp           context.CancelFunc
	resp             *http.Response
	text             string // what it has read
}

func (s *site) newPage(method, query string) *page {
	secret := rand.Text()
	return &page{site: s, method: method, query: query, cookie: "login=ada", machine: "phone.test", id: answers.Hash(secret), secret: secret}
}

func (p *page) do(ctx context.Context, n *nodetest.Node, method, target string, header http.Header) (*http.Response, error) {
	var body io.Reader
	if header.Get("Cookie") != "" && method == http.MethodPost {
		body = strings.NewReader(cmp.Or(p.body, `{"model":"m","messages":[{"role":"user","content":"hello"}]}`))
	}
	r, _ := http.NewRequestWithContext(ctx, method, "http://"+n.Name+".test:3000"+target, body)
	r.Header = header
	return p.Transport(p.machine).RoundTrip(r)
}

func (p *page) request(ctx context.Context, n *nodetest.Node) (*http.Response, error) {
	header := http.Header{"Cookie": {p.cookie}, "Content-Type": {"application/json"}, "Accept-Encoding": {"gzip"}}
	if p.accepts != "" {
		header.Set("Accept", p.accepts)
	}
	if p.token != "" {
		header.Set("X-Aqueduct-Token", p.token)
	}
	target := "/api/v1/chat?" + p.query + "&aqueduct_stream=" + p.id
	if p.ordinary {
		target += "&"
	}
	return p.do(ctx, n, p.method, target, header)
}

func (p *page) connect() (ctx context.Context) {
	ctx, p.hangUp = context.WithCancel(p.t.Context())
	return ctx
}

func (p *page) accept(resp *http.Response, err error) *page {
	p.t.Helper()
	if err != nil || resp.Header.Get(answers.IDHeader) != p.id {
		p.t.Fatalf("got %v and %v, want a response that echoes the ID", resp, err)
	}
	p.resp, p.node = resp, cmp.Or(resp.Header.Get(answers.NodeHeader), p.node)
	if resp.Header.Get("Content-Encoding") == "gzip" {
		resp.Body, _ = gzip.NewReader(resp.Body)
	}
	return p
}

// send waits for the response's headers.
func (p *page) send(n *nodetest.Node) *page {
	p.t.Helper()
	return p.accept(p.request(p.connect(), n))
}

// start returns a second after the request, and ignores its response.
func (p *page) start(n *nodetest.Node) *page {
	go p.request(p.connect(), n)
	time.Sleep(time.Second)
	return p
}

func (p *page) read(bytes int) *page {
	p.t.Helper()
	part := make([]byte, bytes)
	if _, err := io.ReadFull(p.resp.Body, part); err != nil {
		p.t.Fatal(err)
	}
	p.text += string(part)
	return p
}

func (p *page) away(d time.Duration) *page {
	p.hangUp()
	time.Sleep(d)
	return p
}

func (p *page) resume(n *nodetest.Node, want int) *page {
	p.t.Helper()
	if p.tryResume(n).resp.StatusCode != want {
		body, _ := io.ReadAll(p.resp.Body)
		p.t.Fatalf("the resume at %s got %d %.200s, want %d", n.Name, p.resp.StatusCode, body, want)
	}
	return p
}

func (p *page) tryResume(n *nodetest.Node) *page {
	p.t.Helper()
	next := rand.Text()
	target := answers.PortPrefix + p.id + "?pad=1&next=" + answers.Hash(next) + "&node=" + p.node
	if p.text != "" {
		target += "&offset=" + strconv.Itoa(len(p.text))
	}
	p.accept(p.do(p.connect(), n, http.MethodGet, target, http.Header{answers.SecretHeader: {p.secret}}))
	if p.secret = next; p.resp.StatusCode == http.StatusOK {
		io.CopyN(io.Discard, p.expectHeader(answers.PaddingHeader, "1").resp.Body, 1)
	}
	return p
}

func (p *page) cancel(n *nodetest.Node, want int) *page {
	p.t.Helper()
	header := http.Header{answers.SecretHeader: {"spent," + p.secret}}
	resp, err := p.do(p.t.Context(), n, http.MethodPost, answers.PortPrefix+p.id+"/cancel?node="+p.node, header)
	if err != nil || resp.StatusCode != want {
		p.t.Fatalf("the cancellation got %v and %v, want %d", resp, err, want)
	}
	resp.Body.Close()
	return p
}

func (p *page) expectWhole(want string) *page {
	p.t.Helper()
	rest, err := io.ReadAll(p.resp.Body)
	if p.text += string(rest); err != nil || p.text != want {
		p.t.Fatalf("read %d bytes, %.200q, and %v; want %d bytes", len(p.text), p.text, err, len(want))
	}
	return p
}

func (p *page) expectHeader(name, want string) *page {
	p.t.Helper()
	if got := p.resp.Header.Get(name); got != want {
		p.t.Errorf("%s is %q, want %q", name, got, want)
	}
	return p
}

func (s *site) expectCounts(n *nodetest.Node, resumed, lost int64) {
	s.t.Helper()
	report, err := n.Client().Traffic(s.t.Context())
	if err != nil || len(report.Routes) != 1 || report.Routes[0].ResumedAnswers != resumed || report.Routes[0].LostAnswers != lost {
		s.t.Errorf("got %+v and %v, want %d resumed and %d lost", report.Routes, err, resumed, lost)
	}
}

func (s *site) expectNothingKept(n *nodetest.Node) {
	s.t.Helper()
	time.Sleep(3 * time.Second)
	if kept, bytes := n.Gauge("aquifer_answers_kept"), n.Gauge("aquifer_spool_bytes"); kept+bytes > 0 {
		s.t.Errorf("the node keeps %v answers and %v bytes", kept, bytes)
	}
}
