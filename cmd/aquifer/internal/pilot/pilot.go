// Package pilot measures whether a node helps a backend.
//
// Run sends the same burst twice with the same retrying client: first directly, and then through a route of a temporary node. In both
// bursts, a loopback proxy in front of the backend records each attempt. See docs/guides/alternatives.md.
package pilot

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/url"
	"time"

	"github.com/aquifer-fleet/aquifer/cmd/aquifer/internal/loopback"
	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/internal/testkit/llmsim"
	"github.com/aquifer-fleet/aquifer/node"
)

// Env holds what a pilot needs from its surroundings.
type Env struct {
	// Dir is an empty directory for the node's files. The store holds the requests with their headers, so the caller must remove Dir.
	Dir string
	// Progress receives a line of text for each step, and once a second during a burst.
	Progress func(line string)
	// Deps is passed to the node. The pilot also uses Deps.Listen and Deps.Dial for its own connections.
	Deps node.Deps
}

// pilot is one call of Run.
type pilot struct {
	Plan
	env     Env
	backend *url.URL
}

// Run carries out a valid plan. The caller must obtain the user's consent unless the plan is Local.
func Run(ctx context.Context, plan Plan, env Env) (*Report, error) {
	p := &pilot{Plan: plan, env: env}
	address := plan.URL
	if address == "" {
		sim, err := loopback.Serve(ctx, env.Deps, llmsim.NewKVCache())
		if err != nil {
			return nil, err
		}
		defer sim.Close()
		address = "http://" + sim.Addr + "/v1/chat/completions"
	}
	var err error
	if p.backend, err = url.Parse(address); err != nil {
		return nil, errors.New("the URL is invalid")
	}
	return p.compare(ctx)
}

func (p *pilot) compare(ctx context.Context) (*Report, error) {
	unloaded, err := p.probe(ctx)
	if err != nil {
		return nil, err
	}
	r := &Report{plan: p.Plan}
	if r.direct, err = p.runDirect(ctx); err != nil {
		return nil, err
	}
	if r.rateLimit, err = p.findRateLimit(ctx, r.direct); err != nil {
		return nil, err
	}
	r.limits = estimateLimits(p.Limits, r.direct, unloaded, r.rateLimit.rps)
	p.env.Progress(fmt.Sprintf("Pausing for %v. The node will use %v.", p.Pause, r.limits))
	if !ctxtime.Sleep(ctx, p.Pause) {
		return nil, ctx.Err()
	}
	if r.paced, err = p.runPaced(ctx, r.limits); err != nil {
		return nil, err
	}
	return r, nil
}

// probe sends one request and returns its latency. A failure ends the pilot, so that a wrong URL or API key causes no load.
func (p *pilot) probe(ctx context.Context) (time.Duration, error) {
	p.env.Progress("Checking the backend with one request.")
	m, err := p.startMeter(ctx)
	if err != nil {
		return 0, err
	}
	c := p.newClient(m.url())
	c.retries = 0
	result := c.call(ctx, 0, time.Now())
	m.close()
	switch {
	case ctx.Err() != nil:
		return 0, ctx.Err()
	case result.outcome == outcomeOK:
		return result.end - result.start, nil
	case result.outcome == outcomeBroken && m.connectError() != nil:
		return 0, fmt.Errorf("the first request failed, so no burst was sent: %w", m.connectError())
	}
	return 0, fmt.Errorf("the first request failed (%s), so no burst was sent; check --url, --method, --header and --body", result.outcome)
}

func (p *pilot) runDirect(ctx context.Context) (*burst, error) {
	m, err := p.startMeter(ctx)
	if err != nil {
		return nil, err
	}
	defer m.close()
	return p.runBurst(ctx, directName, p.newClient(m.url()), m)
}

func (p *pilot) runPaced(ctx context.Context, limits Limits) (b *burst, err error) {
	m, err := p.startMeter(ctx)
	if err != nil {
		return nil, err
	}
	defer m.close()
	token := rand.Text() + rand.Text() // keeps other local users from reading the stored requests
	n, err := loopback.StartNode(ctx, loopback.NodeOptions{
		ID: "pilot", Dir: p.env.Dir, YAML: routeYAML(m.url(), limits, p.Timeout), Deps: p.env.Deps,
		Environ: []string{
			"AQUIFER_API_TOKENS=" + token,
			"AQUIFER_MEMORY_LIMIT_MB=0", // the limit would also count the pilot's clients
			"AQUIFER_SHUTDOWN_TIMEOUT_SECONDS=5",
		},
	})
	if err != nil {
		return nil, fmt.Errorf("the temporary node did not start: %w", cmp.Or(ctx.Err(), err))
	}
	defer func() { err = errors.Join(err, n.Stop()) }()
	c := p.newClient(n.URL + "/via/" + routeName)
	c.token = token
	return p.runBurst(ctx, pacedName, c, m)
}
