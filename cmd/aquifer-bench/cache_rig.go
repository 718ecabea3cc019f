package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/internal/testkit/harness"
	"github.com/aquifer-fleet/aquifer/internal/testkit/llmsim"
	"github.com/aquifer-fleet/aquifer/internal/testkit/port"
)

const (
	contenderOld = "old"
	nodeNoUsage  = "node-no-usage"
	nodeOnRouter = "node-on-router"
	dynamoRouter = "dynamo-router"

	defaultMaxWait = 5 * time.Minute // of a route
	discoveryTime  = 2 * time.Second // for a balancer that is ready to find all of its servers
)

// A balancer is a contender of the cache command, with its inference servers.
type balancer struct {
	options *cacheCmd
	name    string
	url     string // before /v1
	model   string // of real servers
	servers []inferenceServer
	client  *http.Client
}

type inferenceServer struct {
	addr   string
	totals func() (llmsim.Totals, error)
}

func usesDynamoRouter(contender string) bool {
	return contender == dynamoRouter || contender == nodeOnRouter
}

// startServer starts Dynamo with the given workers, or else an engine that runs in this process until ctx ends. With --vllm, it
// returns the server with index i instead.
func (c *cacheCmd) startServer(ctx context.Context, r rig, i, workers int) (inferenceServer, error) {
	if len(c.VLLM) > 0 {
		return attachVLLM(ctx, c.VLLM[i])
	}
	if c.Dynamo != "" {
		return c.startDynamo(ctx, r, workers)
	}
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return inferenceServer{}, fmt.Errorf("listen: %w", err)
	}
	engine := llmsim.NewEngine(llmsim.EngineOptions{
		CacheTokens: c.Cache, Speed: c.Speed,
		CachedTokens: c.Details == "all" || c.Details == "usage", Metrics: c.Details == "all" || c.Details == "metrics",
	})
	go func() { _ = harness.Serve(ctx, ln, engine) }() // a failure shows up as failed calls
	return inferenceServer{addr: ln.Addr().String(), totals: func() (llmsim.Totals, error) { return engine.Totals(), nil }}, nil
}

// startBalancer starts a contender for the given number of clients.
func (c *cacheCmd) startBalancer(ctx context.Context, r rig, name string, clients int) (*balancer, error) {
	b := &balancer{options: c, name: name, client: &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: clients}}}
	servers, workers := c.Servers, 1
	if usesDynamoRouter(name) {
		servers, workers = 1, c.Servers
	}
	var addrs, urls []string
	for i := range servers {
		server, err := c.startServer(ctx, r, i, workers)
		if err != nil {
			return nil, err
		}
		b.servers = append(b.servers, server)
		addrs, urls = append(addrs, server.addr), append(urls, "http://"+server.addr)
	}
	var (
		d    *dispatcher
		path string
		err  error
	)
	switch name {
	case contenderOld:
		r.options.Node = c.Old
		fallthrough
	case contenderNode, nodeNoUsage, nodeOnRouter:
		path = "/via/llm"
		d, err = r.startNode(ctx, name, c.nodeSetup(urls))
	case dynamoRouter:
		b.url = urls[0]
		return b, nil
	case haproxy:
		d, err = r.startHAProxy(ctx, addrs, "", clients)
	default:
		d, err = r.startSGLangRouter(ctx, name, urls)
	}
	if err != nil {
		return nil, err
	}
	b.url = "http://" + d.Addr + path
	ctxtime.Sleep(ctx, discoveryTime)
	return b, ctx.Err()
}

func (c *cacheCmd) nodeSetup(urls []string) nodeSetup {
	backends := `urls: ["` + strings.Join(urls, `", "`) + `"]`
	if len(urls) == 1 {
		backends = fmt.Sprintf("url: %q, max_concurrent: auto", urls[0])
	}
	maxWait := min(max(c.realTime(defaultMaxWait).Round(time.Second), time.Second), time.Hour) // what the node accepts
	return nodeSetup{
		targets: fmt.Sprintf("routes: {llm: {%s, max_wait: %s}}\n", backends, maxWait),
		env:     map[string]string{"AQUIFER_MAX_PENDING_PER_UPSTREAM": ""}, // default admission control
	}
}

func (c *cacheCmd) realTime(simulated time.Duration) time.Duration {
	return time.Duration(float64(simulated) / c.Speed)
}

// startSGLangRouter starts the router, or its successor smg, with its default policy, which is cache-aware. It is one process.
func (r rig) startSGLangRouter(ctx context.Context, name string, urls []string) (*dispatcher, error) {
	program, tuned := strings.CutSuffix(name, "-tuned")
	metrics, err := port.Take()
	_, metricsPort, _ := net.SplitHostPort(metrics)
	router := thirdParty{program: program, readyPath: "/readiness", configure: func(port, _ string) settings {
		args := []string{
			"launch", "--host=127.0.0.1", "--port=" + port, "--prometheus-host=127.0.0.1", "--prometheus-port=" + metricsPort,
			"--log-level=error", "--worker-startup-check-interval=1",
		}
		if tuned {
			args = append(args, "--balance-abs-threshold=8", "--balance-rel-threshold=1.2", "--cache-threshold=0.7")
		}
		return settings{args: append(append(args, "--worker-urls"), urls...)}
	}}
	if err := errors.Join(err, router.check()); err != nil {
		return nil, err
	}
	return router.start(ctx, r, "")
}
