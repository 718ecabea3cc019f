package sessions_test

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/aquifer-fleet/aquifer/e2e/internal/browser"
	"github.com/aquifer-fleet/aquifer/internal/testkit/port"
)

const (
	loginRoute = `routes:
  chat: {url: "http://%s", listen: "%s", anonymous: true, replay: true, login_path: /me, login_field: user.id}
`
	// The pages close their connections, because a cut network would keep a reload waiting on one.
	loginCaddyfile = `{
	admin off
}
http://:%s {
	bind 127.0.0.1
	reverse_proxy /chat %s {
		lb_try_duration 5s
	}
	handle /chat
	handle {
		header Connection close
		reverse_proxy %s
	}
}
`
)

// loginSite is a chat with logins in two regions, each behind Caddy. A phone reaches the first, which has three nodes.
type loginSite struct {
	t       *testing.T
	network network
	url     string // of the site, through the network
	files   string // another origin that serves the same pages
	backend *server
	nodes   []*server
	abroad  string // the address of the second region
	browser context.Context
}

func startLoginSite(t *testing.T, script string, env ...string) *loginSite {
	if *caddy == "" {
		t.Skip("needs -caddy")
	}
	starting.Lock()
	defer starting.Unlock()
	s := &loginSite{t: t, files: serveSite(t), backend: startScript(t, script)}
	s.nodes = newCluster(t, 3, append(slices.Clone(env), "AQUIFER_REGION=ams")...)
	abroad := newCluster(t, 1, append(slices.Clone(env), "AQUIFER_REGION=iad")...)
	regions := "AQUIFER_REGIONS=iad=http://" + abroad[0].addr
	for _, n := range s.nodes {
		regions += ",ams=http://" + n.addr
	}
	s.url, s.abroad = s.network.start(t, s.startRegion(s.nodes, regions), true), s.startRegion(abroad, regions)
	for _, user := range []string{"ada", "bob"} {
		check(t, os.WriteFile(filepath.Join(s.backend.program.Dir, user), nil, 0o600))
	}
	s.browser = browser.Open(t, s.files)
	return s
}

func startScript(t *testing.T, script string) *server {
	if strings.HasSuffix(script, ".py") {
		return startPython(t, script)
	}
	node, err := exec.LookPath("node")
	check(t, err)
	path, err := filepath.Abs(script)
	check(t, err)
	s := newServer(t, "backend", node)
	_, port, _ := net.SplitHostPort(s.addr)
	s.program.Args = []string{path, port}
	s.start(t)
	return s
}

// startRegion starts nodes and their Caddy, whose address it returns.
func (s *loginSite) startRegion(nodes []*server, regions string) string {
	var ports []string
	for _, n := range nodes {
		listen, err := port.Take()
		check(s.t, err)
		ports = append(ports, listen)
		config := filepath.Join(n.program.Dir, "aquifer.yaml")
		check(s.t, os.WriteFile(config, fmt.Appendf(nil, loginRoute, s.backend.addr, listen), 0o600))
		n.program.Env = append(n.program.Env, regions, "CONFIG_PATH="+config)
		n.start(s.t)
	}
	for _, n := range nodes {
		n.awaitReady(s.t)
	}
	proxy := newServer(s.t, "caddy", *caddy)
	proxy.program.Args, proxy.program.Env = []string{"run"}, []string{"HOME=" + proxy.program.Dir}
	_, port, _ := net.SplitHostPort(proxy.addr)
	config := fmt.Appendf(nil, loginCaddyfile, port, strings.Join(ports, " "), s.files)
	check(s.t, os.WriteFile(filepath.Join(proxy.program.Dir, "Caddyfile"), config, 0o600))
	proxy.start(s.t)
	return proxy.addr
}

// loginChat is an element of chats in login_page.mjs.
type loginChat struct {
	Open    bool           `json:"open"`
	Closes  int            `json:"closes"`
	Tokens  map[string]int `json:"tokens"`
	Asked   []string       `json:"asked"`
	Failure string         `json:"failure"`
}

type loginChats struct {
	Named   loginChat `json:"named"`
	Unnamed loginChat `json:"unnamed"`
	Plain   loginChat `json:"plain"`
}

// loginTab is a tab of the site's browser. All tabs share the cookie.
type loginTab struct {
	*loginSite
	page  context.Context
	close context.CancelFunc
}

func (s *loginSite) newTab() loginTab {
	page, cancel := chromedp.NewContext(s.browser)
	s.t.Cleanup(cancel)
	return loginTab{s, page, cancel}
}

// load loads the page from origin as a user, who may be "". An empty origin is the site's own.
func (b loginTab) load(origin, user string) loginTab {
	b.t.Helper()
	if origin == "" {
		origin = strings.Replace(b.url, "ws", "http", 1)
	}
	check(b.t, chromedp.Do(b.page, chromedp.Navigate(origin)))
	b.run(fmt.Sprintf(`document.cookie = "login=%s"; page.open(%q, %[1]q)`, user, b.url))
	return b
}

// run executes a statement with login_page.mjs as page, and returns the chats.
func (b loginTab) run(statement string) loginChats {
	b.t.Helper()
	script := fmt.Sprintf(`import("/login_page.mjs").then((page) => { %s; return page.chats; })`, statement)
	chats, err := chromedp.Run(b.page, chromedp.Evaluate[loginChats](script, chromedp.EvalAwaitPromise))
	check(b.t, err)
	return chats
}

// await returns the chats once they have reached a state. A wrong token fails the test.
func (b loginTab) await(what string, reached func(loginChats) bool) loginChats {
	b.t.Helper()
	for start := time.Now(); ; <-time.After(100 * time.Millisecond) {
		c := b.run("")
		if time.Since(start) > patience || c.Named.Failure+c.Unnamed.Failure != "" {
			for _, n := range b.nodes {
				b.t.Logf("%s:\n%s", n.program.Name, n.Tail())
			}
			b.t.Fatalf("waited %v for %s: %+v", time.Since(start), what, c)
		}
		if reached(c) {
			return c
		}
	}
}

// ask asks all chats for an answer, and returns once that has begun.
func (b loginTab) ask(id string, tokens int, pause time.Duration) {
	b.t.Helper()
	b.await("connections", func(c loginChats) bool { return c.Named.Open && c.Unnamed.Open && c.Plain.Open })
	b.run(fmt.Sprintf("page.ask(%q, %d, %v)", id, tokens, pause.Seconds()))
	b.await("the start of "+id, func(c loginChats) bool { return c.Named.Tokens[id] >= min(10, tokens) })
}

// awaitAnswer waits until both resuming chats have the whole answer, and logs what the plain socket has got.
func (b loginTab) awaitAnswer(id string, tokens int) {
	b.t.Helper()
	c := b.await(id, func(c loginChats) bool { return c.Named.Tokens[id] == tokens && c.Unnamed.Tokens[id] == tokens })
	b.t.Logf("%s: %d tokens with replay, %d on a plain socket", id, tokens, c.Plain.Tokens[id])
}

// awaitHistory waits until the named chat has a question that another page has asked, and its whole answer.
func (b loginTab) awaitHistory(id string, tokens int) {
	b.t.Helper()
	b.await(id, func(c loginChats) bool { return c.Named.Tokens[id] == tokens && slices.Contains(c.Named.Asked, id) })
}
