package batchrun

import (
	"math"
	"net/http"

	"github.com/aquifer-fleet/aquifer/internal/provider/llm"
)

// allowance is what the next batch may hold under Options.MaxTokens. A node sends a batch's lines at once, so a run that only
// watched the usage would learn of it too late.
type allowance struct {
	lines  int
	tokens float64
	floor  float64 // the least that a line reserves
	idle   bool    // no line is unfinished, so one may start even if it does not fit

	taken    int
	estimate float64 // the sum for the lines that were taken
}

// allowance lets the lines in flight double with each round, because only results show what a line costs. Each of them reserves its
// estimate, or twice the mean so far if that is more. A batch starts only when half of the room is free, which keeps batches few.
func (s *sender) allowance() *allowance {
	if s.MaxTokens == 0 {
		return &allowance{lines: math.MaxInt, tokens: math.Inf(1)}
	}
	p, unfinished := s.counts(), s.unfinished()
	done, left := p.Done-s.reused, float64(s.MaxTokens-p.Tokens)
	a := &allowance{tokens: left, floor: 2 * float64(p.Tokens) / float64(max(done, 1)), idle: unfinished == 0}
	for _, b := range s.running {
		a.tokens -= float64(b.unfinished()) * max(b.estimate, a.floor)
	}
	if finished := done + p.Failed; 2*unfinished <= finished && 2*a.tokens >= left {
		a.lines = finished + 1 - unfinished
	}
	return a
}

// take reserves tokens for a request, and reports whether it may start.
func (a *allowance) take(endpoint string, body []byte) bool {
	if math.IsInf(a.tokens, 1) {
		return true
	}
	r := llm.Estimate(http.MethodPost, endpoint, body)
	reserved, alone := max(r.Input+r.MaxOutput, a.floor), a.idle && a.taken == 0
	if reserved > a.tokens && !alone {
		return false
	}
	a.tokens, a.estimate, a.taken = a.tokens-reserved, a.estimate+r.Input+r.MaxOutput, a.taken+1
	return true
}
