package main

import (
	"context"
	"fmt"
	"time"
)

// burst measures fairness when one tenant has a large backlog and another repeatedly submits ten jobs.
func (c *paceCmd) burst(ctx context.Context, scale paceScale) (sceneResult, error) {
	const few = 10
	p := sceneConfig{rps: moderateRPS, slots: moderateSlots, targets: 1, latency: always(moderateTime), jobs: scale.queued + scale.bursts*few}
	return c.runScene(ctx, p, func(ctx context.Context, s *paceRig) (sceneResult, error) {
		s.open()
		if err := s.queue(ctx, scale.queued, 1, 0); err != nil {
			return sceneResult{}, err
		}
		begin, err := s.mark()
		if err != nil {
			return sceneResult{}, err
		}
		worst := 0
		for range scale.bursts {
			first := s.queued
			if err := s.queue(ctx, few, 1, 1); err != nil {
				return sceneResult{}, err
			}
			before := s.target.count()
			// Twenty dispatches take 0.4 s, so one second is enough to serve the new tenant's ten jobs.
			if _, err := s.watch(ctx, time.Second); err != nil {
				return sceneResult{}, err
			}
			calls := s.target.since(0)
			newcomer := func(seq int) bool { return seq >= first }
			if n := countOf(calls, newcomer); n < few {
				return sceneResult{}, fmt.Errorf("%w: %d of %d jobs of the newcomer were called within a second", errPace, n, few)
			}
			worst = max(worst, late(calls, before, newcomer))
		}
		v, err := s.windowSince(begin)
		if err != nil {
			return sceneResult{}, err
		}
		a := s.summarize(fmt.Sprintf("%d jobs, and bursts of %d", scale.queued, few), v, 1)
		a.Promises = []paceCheck{judged(atMost("", "dispatches after its turn", float64(worst), 2))}
		return a, nil
	})
}

func countOf(calls []arrival, which func(seq int) bool) int {
	n := 0
	for _, call := range calls {
		if which(call.seq) {
			n++
		}
	}
	return n
}

// slow measures fairness between two backlogged tenants when one tenant's requests take 100 times longer.
func (c *paceCmd) slow(ctx context.Context, scale paceScale) (sceneResult, error) {
	const fast = 10 * time.Millisecond
	p := sceneConfig{rps: moderateRPS, slots: moderateSlots, targets: 1}
	each := enoughJobs(p.rps, scale.time)
	p.jobs = 2 * each
	p.latency = func(seq int) time.Duration {
		if seq < each {
			return 100 * fast
		}
		return fast
	}
	return c.runScene(ctx, p, func(ctx context.Context, s *paceRig) (sceneResult, error) {
		for tenant := range 2 {
			if err := s.queue(ctx, each, 1, tenant); err != nil {
				return sceneResult{}, err
			}
		}
		s.open()
		v, err := s.watch(ctx, max(scale.time, 3*time.Second))
		if err != nil {
			return sceneResult{}, err
		}
		a := s.summarize("calls 100 times slower than another tenant's", v, 1)
		share := float64(countOf(v.calls, func(seq int) bool { return seq >= each })) / float64(max(len(v.calls), 1))
		a.Promises = []paceCheck{
			judged(atMost("", "calls open", float64(a.MostOpen), float64(p.slots))),
			judged(atLeast("", "share of the fast tenant", share, 0.45)),
			judged(atMost("", "share of the fast tenant", share, 0.55)),
		}
		return a, nil
	})
}
