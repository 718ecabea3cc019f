package demo

import (
	"context"
	"fmt"
	"net/http"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/cmd/aquifer/internal/loopback"
	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/internal/testkit/llmsim"
	"github.com/aquifer-fleet/aquifer/node"
)

// The agents' conversations soon outgrow the caches of the two GPU servers, so their calls have to wait.
const agents, gpuCacheTokens = 36, 120_000

// consoleRoutes is the route traffic of the console's demo. One route leads to a provider with a quota for each model. The other leads to
// two GPU servers with prompt caches. On both, Alice is a heavy user and Bob a light one.
type consoleRoutes struct {
	servers []*http.Server
	calls   sync.WaitGroup
}

// start starts the backends and returns the routes section of the node's YAML file. The caller must call stop, also after an error.
func (c *consoleRoutes) start(ctx context.Context) (yaml string, _ error) {
	quota := func(requests int) *llmsim.Model {
		window := func(size int) llmsim.Limit { return llmsim.Window(size, 10*time.Second, 10*time.Second) }
		return &llmsim.Model{Generate: generate, Limiter: &llmsim.Quota{Style: llmsim.OpenAI{}, Requests: window(requests), Tokens: window(400 * requests)}}
	}
	var addresses []any
	gpu := llmsim.EngineOptions{CacheTokens: gpuCacheTokens, Speed: 2, CachedTokens: true, Metrics: true}
	provider := modelServer(map[string]*llmsim.Model{"large": quota(20), "small": quota(100)})
	for _, backend := range []http.Handler{provider, llmsim.NewEngine(gpu), llmsim.NewEngine(gpu)} {
		s, err := loopback.Serve(ctx, node.Deps{}, backend)
		if err != nil {
			return "", err
		}
		c.servers, addresses = append(c.servers, s), append(addresses, s.Addr)
	}
	return fmt.Sprintf(`routes:
  provider:
    url: "http://%[1]s"
    users:
      "*": {tokens_per_day: 20000000}
      nightly: {max_concurrent: 1}
  gpus:
    backends:
      - {name: gpu-1, url: "http://%[2]s"}
      - {name: gpu-2, url: "http://%[3]s"}
`, addresses...), nil
}

// startAgents starts Alice's coding agents. Each repeats its tasks until ctx ends.
func (c *consoleRoutes) startAgents(ctx context.Context, transport http.RoundTripper, nodeURL string) {
	for _, script := range llmsim.NewGenerator(1).Agents(agents) {
		script[0].Pause /= 10 // all start within three seconds
		c.calls.Go(func() {
			for i := 0; ctxtime.Sleep(ctx, script[i].Pause); i = (i + 1) % len(script) {
				path, body := script[i].Request(true, true)
				_, _ = streamCall(ctx, transport, nodeURL+"/via/gpus"+path, "alice", string(body)) // the console shows the failures
			}
		})
	}
}

// tick starts the calls of one second. Alice sends bursts, and Bob calls steadily.
func (c *consoleRoutes) tick(ctx context.Context, transport http.RoundTripper, nodeURL string, second int) {
	send := func(count int, route, user, model string) {
		call := chat{routeURL: nodeURL + "/via/" + route, user: user, model: model, prompt: "Describe an aquifer."}
		for range count {
			c.calls.Go(func() { _, _ = call.send(ctx, transport) }) // the console shows the failures
		}
	}
	send(1, "provider", "bob", "small")
	send(1, "gpus", "bob", llmsim.EngineModel)
	if second%burstSeconds < 3 {
		send(12, "provider", "alice", "large")
	}
}

// stop closes the backends and waits for the calls. The node must have stopped, and the agents' context ended.
func (c *consoleRoutes) stop() {
	for _, s := range c.servers {
		_ = s.Close() // the demo is over
	}
	c.calls.Wait()
}
