package main

import (
	"context"
	"fmt"
	"math"
	"time"
)

// The rates that the target requests in the hints scene, in requests per second.
const (
	hintLow  = 5
	hintHigh = 20
)

// rampUp is an upper bound on the node's time to go from hintLow to hintHigh. At 5% per successful request, that takes 29 requests, or
// 3.2 s.
const rampUp = 4 * time.Second

// bucketWidth is the interval of each value in the reported rate sequence.
const bucketWidth = 500 * time.Millisecond

// hints measures a target that uses response headers to lower its rate, raise it and lower it again, and then stops sending the
// header.
func (c *paceCmd) hints(ctx context.Context, scale paceScale) (sceneResult, error) {
	span := scale.hint + 3*scale.hint + rampUp + scale.faster
	p := sceneConfig{
		rps: moderateRPS, slots: moderateSlots, targets: 1, latency: always(moderateTime), jobs: enoughJobs(moderateRPS, span),
		env: map[string]string{"AQUIFER_HINT_TTL_SECONDS": "1"}, // so that the last hint expires quickly
	}
	return c.runScene(ctx, p, func(ctx context.Context, s *paceRig) (sceneResult, error) {
		if err := s.queue(ctx, p.jobs, 10, 0); err != nil {
			return sceneResult{}, err
		}
		s.open()
		begin, err := s.mark()
		if err != nil {
			return sceneResult{}, err
		}
		if _, err := s.watch(ctx, scale.hint); err != nil {
			return sceneResult{}, err
		}
		low, err := s.hint(ctx, hintLow, scale.hint)
		if err != nil {
			return sceneResult{}, err
		}
		high, err := s.hint(ctx, hintHigh, scale.hint+rampUp)
		if err != nil {
			return sceneResult{}, err
		}
		if _, err := s.hint(ctx, hintLow, scale.hint); err != nil {
			return sceneResult{}, err
		}
		silent, err := s.hint(ctx, 0, scale.faster)
		if err != nil {
			return sceneResult{}, err
		}
		v, err := s.windowSince(begin)
		if err != nil {
			return sceneResult{}, err
		}
		a := s.summarize("hints", v, 1)
		a.Sequence = ratesOf(v.calls, v.begin, v.span, bucketWidth)
		a.Promises = p.hintChecks(low, high, silent)
		return a, nil
	})
}

// hint makes the target request a rate, or no rate if rps is 0. It waits for d and returns the requests since the first response with
// the new header.
func (s *paceRig) hint(ctx context.Context, rps int, d time.Duration) (window, error) {
	header := ""
	if rps > 0 {
		header = fmt.Sprintf("X-Aqueduct-Rps: %d", rps)
	}
	s.target.setHeader(header)
	v, err := s.watch(ctx, d)
	if err != nil {
		return v, err
	}
	first := s.target.headerSentAt()
	if first == 0 {
		return v, fmt.Errorf("%w: no request arrived within %s", errPace, d)
	}
	v.span -= time.Duration(first - v.begin)
	v.begin, v.calls = first, between(v.calls, first, math.MaxInt64)
	return v, nil
}

// hintChecks checks the requests that followed the lower hint, the higher hint and the end of the hints.
func (p sceneConfig) hintChecks(low, high, silent window) []paceCheck {
	interval := time.Second / hintLow
	at := low.begin + int64(interval)
	settled := between(low.calls, at, low.begin+int64(low.span))
	// When the response is sent, one request may be in flight and one more may be due.
	down := len(between(low.calls, low.begin, at))
	// The node receives the last hint at the start of the window, and the hint expires a second later.
	forgotten := between(silent.calls, silent.begin+int64(time.Second), silent.begin+int64(2*time.Second))
	return []paceCheck{
		reported(atMost("", "calls in the interval after 5/s is asked for", float64(down), 2)),
		reported(atMost("", "calls in a second then", float64(mostInASecond(settled)), allowed(hintLow))),
		judged(atMost("", "the same, with calls delayed on their way", float64(mostInASecond(settled)), allowed(hintLow)+float64(p.slots))),
		reported(atMost("", "calls in the first second after 20/s is asked for", float64(len(between(high.calls, high.begin, high.begin+int64(time.Second)))), 2*hintLow)),
		reported(atLeast("", "calls in the last second of that", lastSecond(high), 0.9*hintHigh)),
		reported(atMost("", "calls in the last second of that", lastSecond(high), allowed(hintHigh))),
		reported(atMost("", "calls in the first second after 5/s is forgotten", float64(len(forgotten)), 2*hintLow)),
		reported(atLeast("", "calls in the last second, all forgotten", lastSecond(silent), 0.95*p.rps)),
	}
}

func lastSecond(v window) float64 {
	end := v.begin + int64(v.span)
	return float64(len(between(v.calls, end-int64(time.Second), end)))
}
