package main

import (
	"context"
	"fmt"
	"slices"
	"time"
)

// The target in most scenes. It responds slowly enough for requests to overlap.
const (
	moderateRPS   = 50
	moderateSlots = 8
	moderateTime  = 20 * time.Millisecond
)

// exact measures the rate at one target that the given number of tenants share.
func (c *paceCmd) exact(ctx context.Context, scale paceScale, tenants int) (sceneResult, error) {
	p := sceneConfig{rps: moderateRPS, slots: moderateSlots, targets: 1, latency: always(moderateTime)}
	p.jobs = max(tenants, enoughJobs(p.rps, scale.time))
	name := fmt.Sprintf("%d/s, tenants: %d", moderateRPS, tenants)
	return c.steady(ctx, p, steadyOptions{name: name, tenants: tenants, time: scale.time, least: 0.99})
}

// high measures one target with a high rate limit.
func (c *paceCmd) high(ctx context.Context, scale paceScale) (sceneResult, error) {
	p := sceneConfig{rps: scale.high, slots: 64, targets: 1, latency: always(0)}
	span := max(scale.time/2, 2*time.Second)
	p.jobs = enoughJobs(p.rps, span)
	return c.steady(ctx, p, steadyOptions{name: fmt.Sprintf("%g/s", p.rps), tenants: 10, time: span, least: 0.98})
}

// many measures many targets, each limited to one request a second. Their response times range from 0 to 0.9 s, so that the requests
// do not all fall due together.
func (c *paceCmd) many(ctx context.Context, scale paceScale) (sceneResult, error) {
	p := sceneConfig{rps: 1, slots: 1, targets: scale.targets}
	p.latency = func(seq int) time.Duration {
		return 900 * time.Millisecond * time.Duration(seq%p.targets) / time.Duration(p.targets)
	}
	span := max(scale.time/2, 3*time.Second)
	p.jobs = enoughJobs(p.rps, span) * p.targets
	return c.steady(ctx, p, steadyOptions{name: fmt.Sprintf("%d targets, 1/s each", p.targets), tenants: 10, time: span, least: 0.95})
}

// enoughJobs returns a job count that keeps a target busy for the whole span.
func enoughJobs(rps float64, span time.Duration) int {
	return int(1.1*rps*span.Seconds()) + 2*moderateSlots
}

// steadyOptions describe how a constant-rate scene is measured.
type steadyOptions struct {
	name    string
	tenants int
	time    time.Duration
	least   float64 // the fraction of the rate limit that must be reached
}

// steady queues all jobs before the target sends its first response, and then records when requests arrive.
func (c *paceCmd) steady(ctx context.Context, p sceneConfig, how steadyOptions) (sceneResult, error) {
	return c.runScene(ctx, p, func(ctx context.Context, s *paceRig) (sceneResult, error) {
		if err := s.queue(ctx, p.jobs, how.tenants, 0); err != nil {
			return sceneResult{}, err
		}
		s.open()
		v, err := s.watch(ctx, how.time)
		if err != nil {
			return sceneResult{}, err
		}
		a := s.summarize(how.name, v, p.targets)
		a.Promises = p.rateChecks(a, how.least)
		return a, nil
	})
}

// summarize computes a scene's result from a window of requests to the given number of targets.
func (s *paceRig) summarize(name string, v window, targets int) sceneResult {
	a := sceneResult{
		Scene: name, Calls: len(v.calls), Seconds: v.span.Seconds(), MostOpen: s.target.most(), Cores: v.cores, Waited: v.waited,
		Rate: perSecond(len(v.calls), v.span),
	}
	for _, calls := range byTarget(v.calls, targets) {
		a.Most = max(a.Most, mostInASecond(calls))
	}
	return a
}

// byTarget groups requests by target. Jobs are assigned to targets round-robin.
func byTarget(calls []arrival, targets int) [][]arrival {
	parts := make([][]arrival, targets)
	for _, call := range calls {
		i := call.seq % targets
		parts[i] = append(parts[i], call)
	}
	return slices.DeleteFunc(parts, func(part []arrival) bool { return part == nil })
}

// rateChecks compares a result with the scene's limits.
func (p sceneConfig) rateChecks(a sceneResult, least float64) []paceCheck {
	bound := allowed(p.rps)
	all := p.rps * float64(p.targets)
	return []paceCheck{
		reported(atMost("", "calls in a second", float64(a.Most), bound)),
		// Requests delayed in transit can bunch up. Each holds a concurrency slot meanwhile, so the slots bound the excess.
		judged(atMost("", "the same, with calls delayed on their way", float64(a.Most), bound+float64(p.slots))),
		judged(atMost("", "calls open", float64(a.MostOpen), float64(p.slots*p.targets))),
		reported(atLeast("", "calls per second", a.Rate, least*all)),
		reported(atMost("", "calls per second", a.Rate, 1.02*all)),
	}
}
