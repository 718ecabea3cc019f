package pace

import (
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/ratemath"
)

// typicalPrice is the average of the prices that were quoted recently.
type typicalPrice struct {
	cost, input, maxOutput mean
	key                    [16]byte // of the latest price
	client                 bool     // likewise
}

func (a *typicalPrice) add(p *Price, m *Metering) {
	switch {
	case p.Cost > 0:
		a.cost.add(p.Cost)
	case m.LLMTokens:
		a.cost = mean{}
	default:
		a.cost.add(1)
	}
	a.input.add(p.InputTokens)
	a.maxOutput.add(p.MaxOutputTokens)
	a.key, a.client = p.Key, p.ClientWaits
}

func (a *typicalPrice) price() *Price {
	return &Price{Cost: a.cost.value, InputTokens: a.input.value, MaxOutputTokens: a.maxOutput.value, ClientWaits: a.client}
}

// Quote announces the price of a job that is about to wait in f. It affects ETA, and recognizes a user who has a weight.
// The target must have Settings.Metering.
func (t *Target[T]) Quote(f *Flow[T], p *Price) {
	f.metered().typical.add(p, t.metering())
	f.Weight = t.meter.weights[p.User]
	if f.Weight > 0 {
		t.Recognize(f)
	}
	t.meter.typical.add(p, t.metering())
}

// meteredETA estimates how long the cost budget and the limits of its API key delay a job. The arguments are those of
// PricedETA. The estimate assumes that each waiting job has the typical price of its flow, or else of the target.
func (t *Target[T]) meteredETA(f *Flow[T], p *Price, ahead, others float64, now time.Time) Wait {
	m, settings := t.meter, t.metering()
	own := &m.typical
	if f.meter != nil && f.meter.typical.input.samples > 0 {
		own = &f.meter.typical
	}
	var k *apiKey[T]
	if p != nil {
		k = m.keys[p.Key]
	} else if own != &m.typical {
		k = m.keys[own.key]
	}
	if k == nil {
		k = &apiKey[T]{}
	}
	ownCost, otherCost := k.history.cost(own.price(), settings), k.history.cost(m.typical.price(), settings)
	// foreign returns how many jobs of the given number of other flows start first.
	foreign := func(flows int) float64 {
		return min(others, float64(max(flows, 0))*(ahead*ownCost/f.weight()/otherCost+1))
	}
	var w Wait
	consider := func(wait time.Duration, foreignJobs float64) {
		if wait > w.For {
			w = Wait{wait, WaitRate}
			if foreignJobs > ahead {
				w.Reason = WaitFairShare
			}
		}
	}
	if rate := settings.CostPerMinute / 60; rate > 0 {
		flows := t.share.otherFlows(f) + m.parked
		if f.parked() {
			flows--
		}
		n := foreign(flows)
		consider(ratemath.Add(m.starts.wait(rate, Slack, now), ratemath.Seconds((ahead*ownCost+n*otherCost)/rate)), n)
	}
	n, d := foreign(k.otherFlows(f, t.share.cutoff)), k.demand(own.price(), 0)
	if p != nil {
		d.StartBy, d.Subject = p.StartBy, p.Subject
	}
	consider(k.DrainTime(&d, ahead+n, t.ramp(), now), n)
	if p != nil && p.Pooled != nil {
		consider(p.Pooled.DrainTime(d, ahead+n), n)
	}
	if k.Paused(&d, now) {
		w.Reason = WaitRetryAfter
	}
	return w
}

// otherFlows returns how many flows besides f wait for the key.
func (k *apiKey[T]) otherFlows(f *Flow[T], cutoff time.Time) int {
	parked := len(k.parked) + k.newcomers.rivals(f, cutoff)
	switch {
	case k.head == nil:
		return 0
	case k.head == f || f.parked() && f.meter.key == k:
		return parked
	default:
		return parked + 1
	}
}
