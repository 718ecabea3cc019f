package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync"
	"time"

	"go.yaml.in/yaml/v4"

	"github.com/aquifer-fleet/aquifer/cmd/aquifer/internal/loopback"
	"github.com/aquifer-fleet/aquifer/internal/display"
	"github.com/aquifer-fleet/aquifer/node"
)

const (
	proxyRoute   = "proxy"
	proxyAPIPort = "8080" // where the client commands look for a node
	probeTimeout = 3 * time.Second
)

// proxyCommand balances servers through a temporary node, whose only route owns a port.
type proxyCommand struct {
	Listen        listenFlag  `default:"localhost:8088" placeholder:"ADDRESS" help:"Address or port for clients (default: ${default})."`
	Proxies       []string    `name:"trusted-proxies" placeholder:"CIDR" help:"Trust X-Forwarded-For from these addresses or ranges (default: loopback)."`
	MaxConcurrent nonEmpty    `placeholder:"N" help:"Limit each server to this many requests in flight. By default, the node finds its capacity."`
	RPS           nonEmpty    `name:"rps" placeholder:"RATE" help:"Limit all servers together to this rate, such as 5 or 300/min."`
	API           nonEmpty    `name:"api" placeholder:"KIND" help:"With http, no request counts as a model call (default: auto)."`
	Log           bool        `help:"Print each request, with its time in the queue and at the server."`
	HealthPath    nonEmpty    `placeholder:"PATH" help:"A cheap page, such as /healthz, that shows whether a server is down or busy (default: HEAD /)."`
	Sticky        bool        `help:"Keep each user with one server while that is healthy."`
	Replay        bool        `help:"Let the WebSockets and streamed answers of pages that load /.aquifer/replay.js survive a lost network."`
	LoginPath     nonEmpty    `placeholder:"PATH" help:"A page, such as /api/me, that returns the logged-in user as JSON. Named sessions need it."`
	LoginField    nonEmpty    `placeholder:"NAME" help:"The field of that page with the user's ID, such as id or user.id."`
	LoginCookie   nonEmpty    `placeholder:"NAME" help:"The cookie that holds a visitor's login. Prefer --login-path."`
	Servers       []serverURL `arg:"" name:"url" help:"The servers, such as http://10.0.0.5:8000, localhost:3000 or unix:/run/app.sock."`
}

func (c *proxyCommand) Run(p *process) error {
	return p.inTempDir("aquifer-proxy-", func(ctx context.Context, dir string) error {
		n, err := c.start(ctx, p, dir, proxyAPIPort)
		if err != nil {
			return err
		}
		p.tuneRuntime()
		p.limitHeap(n.MemoryLimit())
		go p.paceCollector(ctx, n.MemoryLimit())
		<-n.Done
		return n.Stop()
	})
}

// start starts the node and prints its addresses. The node's API takes apiPort if that is available.
func (c *proxyCommand) start(ctx context.Context, p *process, dir, apiPort string) (*loopback.Node, error) {
	for _, server := range c.Servers {
		if c.Listen.receives(ctx, server) {
			return nil, fail(exitUsage, "%s is the proxy's own address; choose another port with --listen", display.URL(server.url.String()))
		}
	}
	if c.LoginCookie != "" && !c.Replay {
		return nil, fail(exitUsage, "--login-cookie needs --replay, got only --login-cookie %s", c.LoginCookie)
	}
	if c.LoginPath != "" && !c.Replay {
		return nil, fail(exitUsage, "--login-path needs --replay, got only --login-path %s", c.LoginPath)
	}
	config, err := c.yaml()
	if err != nil {
		return nil, err
	}
	environ := []string{"AQUIFER_LISTEN=" + c.apiAddress(ctx, apiPort), fmt.Sprint("AQUIFER_ACCESS_LOG=", c.Log)}
	logger := slog.New(requestPrinter{newLogger(p.stderr, "text", slog.LevelWarn).Handler(), p.stdout})
	n, err := loopback.StartNode(ctx, loopback.NodeOptions{
		ID: "proxy", Dir: dir, YAML: string(config), Environ: environ,
		Deps: node.Deps{
			Logger: logger, Registry: processMetrics(), Descriptors: openFileLimit(), Listen: c.listen,
		},
	})
	if err != nil {
		return nil, explainProxyError(err)
	}
	c.announce(ctx, p, n)
	return n, nil
}

func (c *proxyCommand) yaml() ([]byte, error) {
	route := struct {
		URLs          []string   `yaml:"urls"`
		Listen        listenFlag `yaml:"listen"`
		Proxies       []string   `yaml:"trusted_proxies,omitempty"`
		MaxConcurrent nonEmpty   `yaml:"max_concurrent,omitempty"`
		RPS           nonEmpty   `yaml:"rps,omitempty"`
		HealthPath    nonEmpty   `yaml:"health_path,omitempty"`
		Sticky        bool       `yaml:"sticky,omitempty"`
		API           nonEmpty   `yaml:"api,omitempty"`
		Replay        bool       `yaml:"replay,omitempty"`
		LoginCookie   nonEmpty   `yaml:"login_cookie,omitempty"`
		LoginPath     nonEmpty   `yaml:"login_path,omitempty"`
		LoginField    nonEmpty   `yaml:"login_field,omitempty"`
	}{
		API: c.API, Listen: c.Listen, Proxies: c.Proxies, MaxConcurrent: c.MaxConcurrent, RPS: c.RPS, HealthPath: c.HealthPath, Sticky: c.Sticky,
		Replay: c.Replay, LoginCookie: c.LoginCookie, LoginPath: c.LoginPath, LoginField: c.LoginField,
	}
	for _, server := range c.Servers {
		route.URLs = append(route.URLs, server.url.String())
	}
	return yaml.Marshal(map[string]any{"routes": map[string]any{proxyRoute: route}})
}

// explainProxyError names the arguments in place of the YAML file, which the user has not written.
func explainProxyError(err error) error {
	if exit, ok := errors.AsType[*exitError](err); ok {
		return exit
	}
	invalid, ok := errors.AsType[*node.ConfigError](err)
	if !ok {
		return err
	}
	arguments := map[string]string{
		"urls": "<url>", "listen": "--listen", "max_concurrent": "--max-concurrent", "rps": "--rps", "api": "--api",
		"trusted_proxies": "--trusted-proxies", "health_path": "--health-path", "login_cookie": "--login-cookie",
		"login_path": "--login-path", "login_field": "--login-field",
	}
	var lines []string
	for _, problem := range invalid.Problems {
		key, _, _ := strings.Cut(strings.TrimPrefix(problem.Name, "routes."+proxyRoute+"."), " ")
		problem.Name = cmp.Or(arguments[key], problem.Name)
		lines = append(lines, problem.String())
	}
	return fail(exitUsage, "%s", strings.Join(lines, "\n"))
}

// announce prints the proxy's address, the servers that answer, and the console's address.
func (c *proxyCommand) announce(ctx context.Context, p *process, n *loopback.Node) {
	results := make([]string, len(c.Servers))
	var probes sync.WaitGroup
	for i, server := range c.Servers {
		probes.Go(func() { results[i] = probe(ctx, server) })
	}
	probes.Wait()

	bound, _ := n.RouteAddr(proxyRoute).(*net.TCPAddr)
	fmt.Fprintf(p.stdout, "Proxying %s to:\n", c.Listen.url(bound.Port))
	for i, server := range c.Servers {
		fmt.Fprintf(p.stdout, "  %s  %s\n", display.Value(server.url.String()), printable(results[i]))
	}
	fmt.Fprintf(p.stdout, "Console: %s/console/\n", n.URL)
	if c.Replay {
		fmt.Fprintln(p.stdout, "Add this tag before your page's other scripts, with the paths of your own streams and sockets:")
		fmt.Fprintln(p.stdout, `  <script src="/.aquifer/replay.js" data-paths="/api/chat /ws"></script>`)
	}
	if !bound.IP.IsLoopback() {
		fmt.Fprintln(p.stderr, "Other machines can use the proxy, and need no token.")
	}
	if c.LoginCookie != "" && c.LoginPath == "" {
		fmt.Fprintln(p.stderr, "A cookie that outlasts a logout gives the next user the last one's named sessions. Use --login-path and --login-field.")
	}
}

// probe describes whether a server responds to HTTP. Any status counts, because many APIs have no page at their root.
func probe(ctx context.Context, server serverURL) string {
	ctx, cancel := context.WithTimeoutCause(ctx, probeTimeout, fmt.Errorf("no response within %v", probeTimeout))
	defer cancel()
	target, transport := strings.TrimPrefix(server.url.String(), "dns+"), &http.Transport{DisableKeepAlives: true}
	if server.url.Scheme == "unix" {
		target = "http://localhost"
		transport.DialContext = func(ctx context.Context, _, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "unix", server.url.Path)
		}
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodHead, target, http.NoBody)
	if err != nil {
		return err.Error()
	}
	response, err := transport.RoundTrip(request)
	if err != nil {
		return "did not answer: " + printable(err.Error())
	}
	_ = response.Body.Close()
	return "answered"
}

func (*proxyCommand) examples() string {
	return `Examples:
  aquifer proxy localhost:3000                             serve it at http://localhost:8088
  aquifer proxy http://gpu-1:8000 http://gpu-2:8000        balance two model servers
  aquifer proxy --max-concurrent 4 localhost:3000          further requests wait, fairly between clients
  aquifer proxy --listen :9000 localhost:3000              reachable from other machines
  aquifer proxy --replay localhost:3000                    WebSockets and streams resume after a lost network

Clients change only the host and port, so leave a path such as /v1 or /mcp out of a server's URL.
The node ignores the settings in the environment, and deletes its store at the end. Its API and console
are on port 8080, or on a free port. Clients need no token, even those on other machines. For tokens,
TLS or a cluster, use aquifer serve and a route with listen.

Try next: aquifer status
`
}
