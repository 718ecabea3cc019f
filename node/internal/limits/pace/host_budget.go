package pace

import (
	"time"

	"github.com/aquifer-fleet/aquifer/internal/wire/waitreason"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/ratemath"
)

// unlimitedRPS and unlimitedSlots stand for a limit that a HostBudget does not have.
const unlimitedRPS, unlimitedSlots = 1e12, 1 << 30

// HostWide says which limits of a target cover every request to its host, and not only those of the target's own queue.
type HostWide struct{ RPS, MaxConcurrent, Cost bool }

// HostBudget enforces this node's share of the limits in Settings.HostWide. It learns nothing from responses. A
// HostBudget is not safe for concurrent use.
type HostBudget struct {
	budget Budget
	cost   costBucket
	slots  int // see TotalSlots
	// unpriced counts the requests whose cost is not known yet. The cost budget starts no other meanwhile.
	unpriced int
}

// HostCharge is what one request has taken from a HostBudget.
type HostCharge struct {
	slotless, priced bool
	booking          booking
}

// Configure applies the settings of the host's target.
func (h *HostBudget) Configure(target Settings, now time.Time) {
	h.budget.starts.Advance(h.budget.usableRate(), now)
	h.cost.level, h.cost.updated = h.cost.levelAt(h.budget.costRate(), now), now
	s := Settings{RPS: target.RPS, MaxConcurrent: target.MaxConcurrent, Parts: target.Parts}
	if !target.HostWide.RPS {
		s.RPS, s.Parts.RPS = unlimitedRPS, 1
	}
	if !target.HostWide.MaxConcurrent {
		s.MaxConcurrent, s.Parts.MaxConcurrent = unlimitedSlots, 1
	}
	if target.HostWide.Cost {
		s.Metering = Metering{CostPerMinute: target.Metering.CostPerMinute, LLMTokens: target.Metering.LLMTokens}
	}
	h.budget.Configure(s)
	h.slots = s.MaxConcurrent
}

// Budget returns the rate and concurrency limiter, which the caller must only read.
func (h *HostBudget) Budget() *Budget { return &h.budget }

// TotalSlots returns the concurrency limit of all nodes together, and whether there is one.
func (h *HostBudget) TotalSlots() (int, bool) { return h.slots, h.slots != unlimitedSlots }

// CountsTokens reports whether the cost of a request is its number of tokens.
func (h *HostBudget) CountsTokens() bool { return h.budget.settings.Metering.LLMTokens }

// Wait returns how long a request must wait, and why. If For is 0 and the Reason is not NoWait, the request must wait
// for Done, SetCost or Configure.
func (h *HostBudget) Wait(slotless bool, now time.Time) Wait {
	costRate := h.budget.costRate()
	switch {
	case !slotless && h.budget.FreeSlots() <= 0:
		return Wait{Reason: WaitConcurrency}
	case !slotless && costRate > 0 && h.unpriced > 0:
		return Wait{Reason: WaitRate}
	}
	if wait := max(h.budget.starts.Wait(h.budget.usableRate(), now), h.cost.wait(costRate, Slack, now)); wait > 0 {
		return Wait{wait, WaitRate}
	}
	return Wait{}
}

// Bottleneck returns how the rate limit or the cost budget delays the last of some requests, which each have the given
// cost. It is zero if neither does.
func (h *HostBudget) Bottleneck(requests, cost float64, now time.Time) (b Bottleneck) {
	if rps := h.budget.Rate(); rps != unlimitedRPS {
		first := h.budget.starts.Wait(rps, now)
		view := QuotaView{Unit: "requests", Source: "rps of the host", Limit: rps, ResetAt: now.Add(first)}
		b.consider(Bottleneck{RPS: rps, Drain: ratemath.After(first, requests-1, rps), Quota: view})
	}
	if perMinute := h.budget.settings.Metering.CostPerMinute; perMinute > 0 {
		first, rps := h.cost.wait(perMinute/60, Slack, now), perMinute/60/cost
		view := QuotaView{Unit: "tokens", Source: "cost budget of the host", Limit: perMinute, ResetAt: now.Add(first)}
		b.consider(Bottleneck{RPS: rps, Drain: ratemath.After(first, requests-1, rps), Quota: view})
	}
	return b
}

// Take counts a request that Wait has allowed.
func (h *HostBudget) Take(slotless bool, now time.Time) HostCharge {
	h.budget.Take(now)
	if slotless {
		h.budget.inFlight--
	}
	h.unpriced++
	return HostCharge{slotless: slotless}
}

// SetCost charges the estimated cost of a request. A later call replaces the estimate.
func (h *HostBudget) SetCost(c *HostCharge, cost float64, now time.Time) {
	rate := h.budget.costRate()
	if c.priced {
		h.cost.correct(&c.booking, cost, rate, now)
		c.booking.charged = cost
		return
	}
	h.unpriced--
	c.priced = true
	c.booking = h.cost.book(cost, rate, maxCostDebt, now)
}

// Done ends a request. One that was not sent gets its rate and its cost back.
func (h *HostBudget) Done(c *HostCharge, sent bool, now time.Time) {
	if !sent {
		h.budget.Refund()
	}
	if !sent || !c.priced {
		h.SetCost(c, 0, now)
	}
	if !c.slotless {
		h.budget.Done(Signal{}, now)
	}
}

// RecordHostWait records that the flow which Next has returned waits for the HostBudget.
func (t *Target[T]) RecordHostWait(w Wait, now time.Time) {
	if w.Reason == WaitRate {
		t.recordWait(waitreason.Rate, now)
	} else {
		t.AwaitSlot(now)
	}
}
