package web_test

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/textproto"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// randomHTTP generates the parts of requests and responses. Many of them mean something to a node or to a model API.
type randomHTTP struct{ *rand.Rand }

func (g randomHTTP) oneOf(words string) string {
	all := strings.Split(words, "|")
	return all[g.IntN(len(all))]
}

func (g randomHTTP) path() (path string) {
	for range 1 + g.IntN(3) {
		path += "/" + g.oneOf("|.|..|%2e%2e|a%2Fb|%ff|%25252525252e|caf%C3%A9|a;b=c|a+b@c|[x]|jobs|health|console|via|api|internal|"+
			"_aquifer|files|batches|messages|models|.well-known|l8|repo.git|42")
	}
	return path + g.oneOf("|||?a=1&a=2|?key=secret&token=x|?q=%zz;x|?url=http://other.test/a?b|?session_id=1")
}

func (g randomHTTP) header(lines string) http.Header {
	h := make(http.Header)
	for range g.IntN(6) {
		name, value, _ := strings.Cut(g.oneOf(lines+"|X-Empty: |X-Latin: caf\xe9|X-Twice: a|X-Twice: b|Content-Encoding: gzip|"+
			"Content-Type: application/json|Content-Type: text/event-stream|Content-Type: text/html|Cache-Control: no-store"), ": ")
		h.Add(name, value)
	}
	return h
}

func (g randomHTTP) body() []byte {
	if g.IntN(2) == 0 {
		return []byte(g.oneOf(`||{"model":"roadster","count":2}|{"error":{"message":"not found"}}|data: x` + "\n\n"))
	}
	sizes := []int{1, 700, 64 << 10, 64<<10 + 1, 1 << 20, 1<<20 + 1}
	body := make([]byte, sizes[g.IntN(len(sizes))])
	_, _ = rand.NewChaCha8([32]byte{byte(g.Int())}).Read(body)
	return body
}

func (g randomHTTP) request(address string) *http.Request {
	method, body := g.oneOf("GET|GET|HEAD|POST|POST|PUT|PATCH|DELETE|OPTIONS|PROPFIND"), g.body()
	path := g.path()
	if strings.Contains(path, "/messages") { // with a model, this would be a call of Anthropic's API
		body = bytes.Replace(body, []byte(`"model"`), []byte(`"topic"`), 1)
	}
	r, _ := http.NewRequest(method, "http://"+address+path, bytes.NewReader(body))
	r.Host, r.Header = "service.example:3000", g.header("Cookie: a=1; b=2|Authorization: Basic YTpi|Authorization: Bearer x|"+
		"Idempotency-Key: same|X-Idempotency-Key: same|Prefer: respond-async|Prefer: return=minimal|Accept-Encoding: gzip, br|"+
		"Origin: https://site.test|Sec-Fetch-Site: cross-site|Range: bytes=1-|If-None-Match: *|User-Agent: Gecko|User-Agent: ")
	if len(body) > 0 && g.IntN(2) == 0 {
		r.ContentLength = -1
	}
	if len(body) >= 64<<10 && g.IntN(30) == 0 {
		r.Body = io.NopCloser(&slowReader{r.Body, len(body) / 4})
	}
	return r
}

// slowReader takes 18 s for each part of a body.
type slowReader struct {
	io.Reader
	part int
}

func (r *slowReader) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p[:min(len(p), r.part)])
	time.Sleep(time.Duration(n) * 18 * time.Second / time.Duration(r.part))
	return n, err
}

// spelledNames have another canonical form.
var spelledNames = []string{"x-amz-meta-sha256", "ETag", "set-cookie", "x-accel-redirect", "fly-replay", "X-XSS-Protection"}

// spellingConn reports the spelledNames that it reads.
type spellingConn struct {
	net.Conn
	found chan<- string
}

func (c spellingConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	for _, name := range spelledNames {
		if bytes.Contains(p[:n], []byte("\n"+name+":")) {
			c.found <- name + "\n"
		}
	}
	return n, err
}

// respond sends no status that signals overload, because the node would retry the call.
func (g randomHTTP) respond(w http.ResponseWriter) {
	if g.IntN(5) == 0 {
		w.Header().Set("Location", "/uploads/1")
		w.WriteHeader(http.StatusEarlyHints + g.IntN(2))
		clear(w.Header())
	}
	maps.Copy(w.Header(), g.header("Set-Cookie: a=1; Path=/|Set-Cookie: b=2; Secure|Location: /login?next=/|Location: ../up|"+
		"Location: http://service.example:3000/x|Location: //other.test/|Link: </page/2>; rel=next|Access-Control-Allow-Origin: *|"+
		"Content-Security-Policy: default-src 'self'|Www-Authenticate: Basic|Etag: W/1|X-Content-Type-Options: nosniff|Vary: Origin"))
	if name := spelledNames[g.IntN(len(spelledNames))]; w.Header().Get(name) == "" {
		w.Header()[name] = []string{"1"}
	}
	w.Header().Set("Date", "Sat, 01 Jan 2000 00:00:00 GMT")
	status, _ := strconv.Atoi(g.oneOf("200|200|200|201|204|206|301|304|307|400|401|403|404|405|409|413|422|500|502"))
	body := g.body()
	if g.IntN(2) == 0 {
		w.Header().Set("Content-Length", strconv.Itoa(len(body)))
	}
	w.WriteHeader(status)
	_, _ = w.Write(body)
}

// describeMessage omits the headers that docs/reference/routes.md lists as changed.
func describeMessage(start string, h http.Header, body io.Reader, changed ...string) string {
	h = h.Clone()
	maps.DeleteFunc(h, func(name string, _ []string) bool {
		return slices.ContainsFunc(changed, func(prefix string) bool { return strings.HasPrefix(name, prefix) })
	})
	content, err := io.ReadAll(body)
	return fmt.Sprintf("%s %q, %d bytes %.4x, %v\n", start, h, len(content), sha256.Sum256(content), err)
}

// compareWithDirect sends random requests to a backend and to the port of the stage's node, and checks that both ends see the same.
func compareWithDirect(s *fixture.Stage, backend string, firstSeed uint64) {
	seen := make(chan string, 100)
	defer fixture.StartServer(s.T, s.Fleet, backend, func(w http.ResponseWriter, r *http.Request) {
		seed, err := strconv.ParseUint(r.Header.Get("X-Seed"), 10, 64)
		if err != nil { // a health check
			return
		}
		seen <- describeMessage(r.Method+" "+r.Host+r.RequestURI, r.Header, r.Body, "X-Forwarded-", "Content-Length")
		randomHTTP{rand.New(rand.NewPCG(seed, 2))}.respond(w)
	})()
	spellings := make(chan string, 100)
	transport := s.Transport("caller.test").(*http.Transport)
	dial := transport.DialContext
	transport.DialContext = func(ctx context.Context, network, address string) (net.Conn, error) {
		c, err := dial(ctx, network, address)
		return spellingConn{c, spellings}, err
	}
	exchange := func(seed uint64, address string) string {
		r := randomHTTP{rand.New(rand.NewPCG(seed, 1))}.request(address)
		r.Header.Set("X-Seed", fmt.Sprint(seed))
		if seed%2 == 0 { // only a browser gets a 103
			r.Header.Set("Sec-Fetch-Mode", "navigate")
		}
		text := ""
		trace := &httptrace.ClientTrace{Got1xxResponse: func(status int, h textproto.MIMEHeader) error {
			if status != http.StatusEarlyHints || seed%2 == 0 {
				text += fmt.Sprintln(status, h)
			}
			return nil
		}}
		resp, err := transport.RoundTrip(r.WithContext(httptrace.WithClientTrace(r.Context(), trace)))
		if err != nil {
			return err.Error()
		}
		defer resp.Body.Close()
		changed := []string{"X-Aqueduct-", "X-Aquifer-", "X-Accel-Buffering"}
		if r.Method != http.MethodHead {
			changed = append(changed, "Content-Length")
		}
		text += describeMessage(resp.Status, resp.Header, resp.Body, changed...)
		for len(spellings) > 0 {
			text += <-spellings
		}
		for len(seen) > 0 {
			text += <-seen
		}
		return text
	}
	for seed := firstSeed; seed < firstSeed+uint64(fixture.UnlessShort(300, 60)); seed++ {
		r := randomHTTP{rand.New(rand.NewPCG(seed, 1))}.request(backend)
		if size, _ := io.Copy(io.Discard, r.Body); size > 1<<20 && strings.HasPrefix(backend, "gpu-") {
			continue // an upload stays in its region
		}
		if direct, routed := exchange(seed, backend), exchange(seed, s.RoutePort()); routed != direct {
			s.T.Errorf("seed %d: through the port\n%sbut directly\n%s", seed, routed, direct)
		}
	}
}

func TestPortShowsBothEndsWhatTheySeeDirectly(t *testing.T) {
	t.Run("one node", func(t *testing.T) {
		fixture.PlayFile(t, `routes: {api: {url: "http://web.test", listen: ":3000"}}`, func(_ *testing.T, s *fixture.Stage) { compareWithDirect(s, "web.test", 0) })
	})
	t.Run("forwarded to the owner of a pool", func(t *testing.T) {
		fixture.RunCluster(t, "static", 3, func(_ *testing.T, r *fixture.Cluster) {
			r.EnterBesideOwner()
			r.Target.Stop()
			r.Net.Point("twin.test", r.Target.Machine)
			compareWithDirect(r.Stage, "target.test", 1000)
		}, fixture.OwnPort(node.Route{URLs: "http://target.test http://twin.test"}))
	})
	t.Run("in another region", func(t *testing.T) {
		fixture.PlaySpill(t, []string{"ord", "iad"}, func(_ *testing.T, s *fixture.SpillFleet) {
			s.GPUs["ord"].Stop()
			s.GPUs["iad"].Stop()
			compareWithDirect(s.Stage, "gpu-iad.test", 2000)
		}, portOnRoute)
	})
}
