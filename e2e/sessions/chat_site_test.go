package sessions_test

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/aquifer-fleet/aquifer/e2e/internal/browser"
)

const caddyfile = `{
	admin off
}
http://%s {
	bind 127.0.0.1
	reverse_proxy %s {
		health_uri /ready
		health_interval 1s
		lb_try_duration 5s
	}
}
`

// chatSite is a page in Chromium whose chats reach FastAPI through a network, Caddy and three nodes.
type chatSite struct {
	t       *testing.T
	page    context.Context
	network network
	nodes   []*server
}

// chat is an element of states in chat.mjs.
type chat struct {
	Connected bool   `json:"connected"`
	Tokens    int    `json:"tokens"`
	Retries   int    `json:"retries"`
	Failure   string `json:"failure"`
}

// starting serializes the starts of sites, which take most of their CPU time and would starve those that run.
var starting sync.Mutex

// startChatSite returns once all chats are connected.
func startChatSite(t *testing.T, env ...string) *chatSite {
	const chats = 9
	if *binary == "" || *caddy == "" {
		t.Skip("needs -aquifer and -caddy")
	}
	starting.Lock()
	defer starting.Unlock()
	backend, origin := startPython(t, "chat.py"), serveSite(t)
	s := &chatSite{t: t, nodes: startCluster(t, 3, append(env,
		"AQUIFER_WS_DEFAULT_UPSTREAM=ws://"+backend.addr+"/chat", "AQUIFER_WS_DEFAULT_UPSTREAM_PROTOCOL=raw", "AQUIFER_WS_ALLOWED_ORIGINS="+origin)...)}
	var addrs, urls []string
	for _, n := range s.nodes {
		s.awaitReady(n)
		addrs = append(addrs, n.addr)
	}
	proxy := newServer(t, "caddy", *caddy)
	proxy.program.Args, proxy.program.Env = []string{"run"}, []string{"HOME=" + proxy.program.Dir}
	check(t, os.WriteFile(filepath.Join(proxy.program.Dir, "Caddyfile"), fmt.Appendf(nil, caddyfile, proxy.addr, strings.Join(addrs, " ")), 0o600))
	proxy.start(t)
	for i := range chats {
		urls = append(urls, s.network.start(t, proxy.addr, i%2 == 0))
	}
	s.page = browser.Open(t, origin)
	s.run(fmt.Sprintf(`page.open(%q.split(" "))`, strings.Join(urls, " ")))
	s.awaitConnected()
	return s
}

// startPython runs a script whose first argument is its port.
func startPython(t *testing.T, script string, args ...string) *server {
	path, err := filepath.Abs(script)
	check(t, err)
	s := newServer(t, "backend", *python)
	_, port, _ := net.SplitHostPort(s.addr)
	s.program.Args = append([]string{path, port}, args...)
	s.start(t)
	return s
}

// run executes a statement with chat.mjs as page, and returns the chats.
func (s *chatSite) run(statement string) []chat {
	s.t.Helper()
	script := fmt.Sprintf(`import("/chat.mjs").then((page) => { %s; return page.states(); })`, statement)
	chats, err := chromedp.Run(s.page, chromedp.Evaluate[[]chat](script, chromedp.EvalAwaitPromise))
	check(s.t, err)
	return chats
}

func (s *chatSite) ask(tokens int, pause time.Duration, length int) {
	s.run(fmt.Sprintf("page.ask(%d, %v, %d)", tokens, pause.Seconds(), length))
}

// await returns the chats once each has reached a state. A gap, a cut answer or a wrong token fails the test.
func (s *chatSite) await(what string, limit time.Duration, reached func(chat) bool) []chat {
	s.t.Helper()
	for start := time.Now(); ; <-time.After(250 * time.Millisecond) {
		chats := s.run("")
		if time.Since(start) > limit || slices.ContainsFunc(chats, func(c chat) bool { return c.Failure != "" }) {
			for _, n := range s.nodes {
				s.t.Logf("%s:\n%s", n.program.Name, n.Tail())
			}
			s.t.Fatalf("waited %v for %s: %+v", time.Since(start), what, chats)
		}
		if !slices.ContainsFunc(chats, func(c chat) bool { return !reached(c) }) {
			s.t.Logf("%s after %.1f s", what, time.Since(start).Seconds())
			return chats
		}
	}
}

func (s *chatSite) awaitConnected() {
	s.t.Helper()
	s.await("connections", patience, func(c chat) bool { return c.Connected })
}

func (s *chatSite) awaitTokens(n int, limit time.Duration) []chat {
	s.t.Helper()
	return s.await(fmt.Sprint(n, " tokens"), limit, func(c chat) bool { return c.Tokens >= n })
}

func (s *chatSite) awaitReady(n *server) { n.awaitReady(s.t) }

func (s *server) awaitReady(t *testing.T) {
	check(t, s.Await(t.Context(), patience, func(context.Context) bool {
		resp, err := http.Get("http://" + s.addr + "/ready")
		return err == nil && resp.Body.Close() == nil && resp.StatusCode == http.StatusOK
	}))
}
