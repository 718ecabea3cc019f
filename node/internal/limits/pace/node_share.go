package pace

import (
	"cmp"
	"math"
)

// Parts is the number of equal shares into which each limit is divided when several nodes send to the same target. This node
// gets one share. 0 means 1, the whole limit.
type Parts struct {
	RPS, MaxConcurrent, Cost int
	Slots                    int // unless 0, this node's share of MaxConcurrent, which may include a slot of the remainder
	Loan                     Loan
}

// Own returns this node's share of the settings. The rate and the cost budget are divided exactly, so the shares never add up
// to more than the limit. The share of the concurrency limit is at least one slot, on which estimates rely. A node
// that owns none has a Loan that says it has lent that slot. The share includes what the node has borrowed, and also
// what the node has lent.
func (s Settings) Own() Settings {
	if n := s.Parts.RPS; n > 1 && s.RPS > 0 {
		s.RPS = max(s.Parts.Loan.share(s.RPS, n), math.SmallestNonzeroFloat64)
	}
	if n := s.Parts.MaxConcurrent; n > 1 {
		own := cmp.Or(s.Parts.Slots, max(s.MaxConcurrent/n, 1))
		s.MaxConcurrent = min(own+max(s.Parts.Loan.Slots, 0), max(s.MaxConcurrent, 1))
	}
	if n := s.Parts.Cost; n > 1 {
		s.Metering.CostPerMinute = s.Parts.Loan.share(s.Metering.CostPerMinute, n)
	}
	return s.Whole()
}

// share returns one of n equal shares of a limit, plus the borrowed shares.
func (l Loan) share(limit float64, n int) float64 {
	return min(limit/float64(n)*(1+max(l.Shares, 0)), limit)
}

// Whole returns the undivided settings, which apply to all nodes together.
func (s Settings) Whole() Settings {
	s.Parts = Parts{}
	return s
}
