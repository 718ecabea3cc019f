package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/testkit/harness"
	"github.com/aquifer-fleet/aquifer/internal/testkit/llmsim"
	nodeclient "github.com/aquifer-fleet/aquifer/node/client"
)

const (
	// flyRoutes is deploy/fly/gpu.yaml with limits. It takes the provider's address, flySlots and dailyTokens.
	flyRoutes = `routes:
  llm:
    isolate_users: true
    backends:
      - {name: gpu, url: "http://%s/{region}", api_key_env: GPU_API_KEY, max_concurrent: %d}
      - {regions: all, spill_after: 2s}
    users: {capped: {tokens_per_day: %d}}
`
	flySlots      = 4
	dailyTokens   = 500
	tokensPerCall = 50
	// travelTime is how soon a user's tokens must count in every region.
	travelTime = 5 * time.Second
)

// flyProvider simulates the model servers of all regions. Its model "slow" takes callTime.
type flyProvider struct{ calls atomic.Int64 }

func (p *flyProvider) handler() http.Handler {
	model := func(takes time.Duration) *llmsim.Model {
		return &llmsim.Model{Generate: func(c *llmsim.Call) {
			c.Text, c.InputTokens, c.OutputTokens, c.Generation = []string{"done"}, 10, tokensPerCall-10, takes
			p.calls.Add(1)
		}}
	}
	server := &llmsim.Server{Format: llmsim.OpenAI{}, Models: map[string]*llmsim.Model{"fast": model(0), "slow": model(callTime)}}
	mux := http.NewServeMux()
	for _, region := range allRegions() {
		mux.Handle("POST /"+string(region)+"/", http.StripPrefix("/"+string(region), server))
	}
	return mux
}

// call makes one call through a node, without retries, and requires one of the given statuses.
func (r *flyRun) call(m *member, user, model string, want ...int) step {
	return func(ctx context.Context) error {
		resp, err := harness.Request{
			Method: http.MethodPost, URL: "http://" + m.Addr + "/via/llm/v1/chat/completions",
			Header: http.Header{"Authorization": {"Bearer " + tokenOf(user)}, "Content-Type": {"application/json"}},
			Body:   fmt.Appendf(nil, `{"model":%q,"max_tokens":40,"messages":[{"role":"user","content":"%d"}]}`, model, rand.Int()),
		}.Send(ctx, r.fleet.http, startTimeout)
		if err == nil && !slices.Contains(want, resp.Status) {
			err = fmt.Errorf("%s got %d at %s, expected %v: %.300s", user, resp.Status, m.id, want, resp.Body)
		}
		return err
	}
}

func (r *flyRun) callEverywhere(user string, want int) step {
	var calls []step
	for _, m := range r.fleet.members() {
		calls = append(calls, r.call(m, user, "fast", want))
	}
	return together(calls...)
}

func (r *flyRun) revoke(ctx context.Context) (string, error) {
	return "after one reload, every node rejects the removed token", inOrder(
		r.callEverywhere("leaver", http.StatusOK),
		do(func() error { return r.writeTokenFiles("ada", "capped") }),
		r.fleet.operate(ord, "reload", "--fleet"),
		r.callEverywhere("leaver", http.StatusUnauthorized),
		r.callEverywhere("ada", http.StatusOK),
	)(ctx)
}

// dailyLimit lets a user ask each region in turn for more than half of the day's tokens.
func (r *flyRun) dailyLimit(ctx context.Context) (string, error) {
	var steps []step
	for _, region := range []endpoint{ord, ams, iad} {
		for i := range dailyTokens/tokensPerCall/2 + 1 {
			steps = append(steps, r.call(r.fleet.nodes[region][i%nodesPerRegion], "capped", "fast", http.StatusOK, http.StatusTooManyRequests))
		}
		steps = append(steps, after(travelTime))
	}
	before := r.provider.calls.Load()
	if err := inOrder(steps...)(ctx); err != nil {
		return "", err
	}
	granted := (r.provider.calls.Load() - before) * tokensPerCall
	if granted > dailyTokens || granted < dailyTokens-tokensPerCall { // the last call's estimate may not fit
		return "", fmt.Errorf("the fleet granted %d of %d tokens", granted, dailyTokens)
	}
	return fmt.Sprintf("three regions granted %d of %d daily tokens", granted, dailyTokens), nil
}

// partition makes calls on both sides of a cut.
func (r *flyRun) partition(ctx context.Context) (string, error) {
	whileCut := inOrder(
		do(func() error { return r.fleet.cutOff(ams) }),
		inOrder(slices.Repeat([]step{r.callEverywhere("ada", http.StatusOK)}, 10)...),
		after(travelTime),
		r.usageNames(ord, "ams"),
		r.usageNames(ams, "iad", "ord"),
	)(ctx)
	healed := inOrder(r.fleet.heal, r.fleet.awaitAllLive, eventually(r.usageMatches))(ctx)
	return fmt.Sprintf("every node reports the providers' %d tokens", r.provider.calls.Load()*tokensPerCall), errors.Join(whileCut, healed)
}

// usageNames requires that a region's usage report lists the missing regions.
func (r *flyRun) usageNames(at endpoint, missing ...string) step {
	return func(ctx context.Context) error {
		var report nodeclient.UsageReport
		err := r.fleet.nodes[at][0].read(ctx, "/usage", &report)
		if err == nil && !slices.Equal(report.MissingRegions, missing) {
			err = fmt.Errorf("%s reports %v as missing, expected %v", at, report.MissingRegions, missing)
		}
		return err
	}
}

// usageMatches requires that every node reports exactly what the providers have executed.
func (r *flyRun) usageMatches(ctx context.Context) error {
	calls := r.provider.calls.Load()
	for _, m := range r.fleet.members() {
		var report nodeclient.UsageReport
		if err := m.read(ctx, "/usage", &report); err != nil {
			return err
		}
		var sum nodeclient.UsageRow
		for _, row := range report.Usage {
			sum = sum.Plus(row)
		}
		if served := sum.Calls - sum.Failures; served != calls || sum.TotalTokens != calls*tokensPerCall {
			return fmt.Errorf("%s reports %d calls and %d tokens, the providers %d and %d", m.id, served, sum.TotalTokens, calls, calls*tokensPerCall)
		}
	}
	return nil
}

// drain pauses the backend of ams while it holds calls that have spilled from ord. Only iad can then serve them.
func (r *flyRun) drain(ctx context.Context) (string, error) {
	const calls = 4 * flySlots
	before := r.provider.calls.Load()
	executed := func(want int64) step {
		return func(context.Context) error {
			if got := r.provider.calls.Load() - before; got != want {
				return fmt.Errorf("the providers executed %d calls, expected %d", got, want)
			}
			return nil
		}
	}
	load := slices.Repeat([]step{r.call(r.fleet.nodes[ord][0], "ada", "slow", http.StatusOK)}, calls)
	// The simulated servers share an address, hence --local.
	operator := inOrder(
		eventually(executed(flySlots)), after(time.Second),
		together(r.fleet.operate(ams, "targets", "pause", "gpu", "--wait", "--local"), r.fleet.operate(iad, "targets", "resume", "gpu")),
	)
	drained := inOrder(
		r.fleet.operate(ord, "targets", "pause", "gpu"), r.fleet.operate(iad, "targets", "pause", "gpu"), after(2*time.Second),
		together(append(load, operator)...), executed(calls),
	)(ctx)
	resumed := inOrder(r.fleet.operate(ord, "targets", "resume", "gpu"), r.fleet.operate(ams, "targets", "resume", "gpu"))(ctx)
	return fmt.Sprintf("all %d calls succeeded, and each ran once", calls), errors.Join(drained, resumed)
}
