package pace

import (
	"fmt"
	"maps"
	"math"
	"testing"
	"time"

	"pgregory.net/rapid"
)

const endless = 1 << 30

func wantAbout(t *testing.T, what string, got, want, tolerance float64) {
	t.Helper()
	if math.Abs(got-want) > tolerance*want {
		t.Errorf("%s: got %.4g, want %.4g within %v %%", what, got, want, 100*tolerance)
	}
}

func TestCostBudgetHoldsInEveryInterval(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		const perSecond = 100
		s := newMeteredSim(Metering{CostPerMinute: 60 * perSecond})
		for range rapid.IntRange(1, 5).Draw(t, "tenants") {
			s.add(meteredTenant{jobs: rapid.IntRange(1, 30).Draw(t, "jobs"), price: Price{Cost: rapid.Float64Range(0.5, 9000).Draw(t, "cost")}})
			s.run(time.Duration(rapid.IntRange(0, 200).Draw(t, "pause")) * time.Second)
		}
		s.run(24 * time.Hour)
		for i, first := range s.sent {
			var cost float64
			for _, c := range s.sent[i:] {
				if allowed := (c.at - first.at + Slack).Seconds() * perSecond; cost > allowed+0.01 {
					t.Fatalf("a cost of %v started within %v", cost, c.at-first.at)
				}
				cost += c.by.price.Cost
			}
		}
		if s.target.Len() > 0 {
			t.Fatal("jobs are left")
		}
	})
}

func TestTenantsShareTheBudgetByCostAndWeight(t *testing.T) {
	s := newMeteredSim(Metering{CostPerMinute: 6000, Weights: NewWeights(map[string]float64{"gold": 2})})
	small := s.add(meteredTenant{jobs: endless, price: Price{Cost: 5}})
	large := s.add(meteredTenant{jobs: endless, price: Price{Cost: 100}})
	gold := s.add(meteredTenant{jobs: endless, price: Price{Cost: 20, User: "gold"}})
	s.run(10 * time.Minute)
	for p, want := range map[*meteredTenant]float64{small: 15_000, large: 15_000, gold: 30_000} {
		wantAbout(t, fmt.Sprint("cost of the tenant with jobs of ", p.price.Cost), s.count(p, 0, s.now)*p.price.Cost, want, 0.01)
	}
}

func TestJobLargerThanTheBudgetRunsAndDelaysTheNext(t *testing.T) {
	for cost, want := range map[float64]time.Duration{300: 5 * time.Minute, 1e9: maxCostDebt} {
		s := newMeteredSim(Metering{CostPerMinute: 60})
		s.add(meteredTenant{jobs: 2, price: Price{Cost: cost}})
		s.run(2 * time.Hour)
		if len(s.sent) != 2 || s.sent[0].at != 0 || (s.sent[1].at-want).Abs() > 2*Slack {
			t.Errorf("cost %v: got %+v, want starts at 0 and %v", cost, s.sent, want)
		}
	}
}

func TestUsageCorrectsTheEstimate(t *testing.T) {
	for name, c := range map[string]struct {
		price Price
		usage Usage
		each  float64 // what a job should be charged
	}{
		"far below max_tokens": {Price{InputTokens: 100, MaxOutputTokens: 32_000}, Usage{Input: 100, Output: 400, Reported: true}, 500},
		"above the estimate":   {Price{InputTokens: 100}, Usage{Input: 300, Output: 1700, Reported: true}, 2000},
		"stated cost":          {Price{Cost: 1000, InputTokens: 1}, Usage{Input: 300, Output: 500, Reported: true}, 800},
		"no usage":             {Price{InputTokens: 100, MaxOutputTokens: 900}, Usage{}, 1000},
		"stream broke off":     {Price{InputTokens: 100, MaxOutputTokens: 900}, Usage{Input: 100, Output: 1, Reported: true, Partial: true}, 1000},
	} {
		s := newMeteredSim(Metering{CostPerMinute: 100_000, LLMTokens: true})
		p := s.add(meteredTenant{jobs: endless, price: c.price, usage: c.usage, took: 5 * time.Second})
		s.run(5 * time.Minute)
		wantAbout(t, name, s.count(p, 0, s.now)*c.each, 500_000, 0.02)
		wantAbout(t, name+", last minute", s.count(p, 4*time.Minute, s.now)*c.each, 100_000, 0.02)
	}
}

func TestRejectedRequestCostsNoTokens(t *testing.T) {
	target := NewTarget[int](Settings{RPS: 1000, MaxConcurrent: 9, Metering: Metering{CostPerMinute: 600, LLMTokens: true}})
	var f Flow[int]
	slot, _ := target.StartMeteredAtOnce(&f, &Price{InputTokens: 5, MaxOutputTokens: 5000}, start)
	target.DepartCost(slot, start)
	target.Settle(slot, Signal{Status: 400}, at(time.Second))
	target.Done(slot, Signal{Status: 400}, at(time.Second))
	if target.Room(&f, at(time.Second)) == 0 {
		t.Error("the estimate of the rejected request still delays the next one")
	}
}

func TestStalledRequestsAreNotSentInOneBurst(t *testing.T) {
	target := NewTarget[int](Settings{RPS: 1000, MaxConcurrent: 9, Metering: Metering{CostPerMinute: 60}})
	var f Flow[int]
	first, _ := target.StartMeteredAtOnce(&f, &Price{Cost: 5}, start)
	second, ok := target.StartMeteredAtOnce(&f, &Price{Cost: 5}, at(5*time.Second))
	now := at(6 * time.Second)
	if !ok || !target.DepartCost(first, now) || target.DepartCost(second, now) {
		t.Fatal("want two dispatches, of which only the first may be sent")
	}
	target.Undo(second, now)
	if target.Room(&f, at(10*time.Second)) != 0 || target.Room(&f, at(11*time.Second)) == 0 {
		t.Error("want the next dispatch 5 s after the first request was sent")
	}
}

func TestNodeGetsItsShareOfTheCostBudget(t *testing.T) {
	s := Settings{Metering: Metering{CostPerMinute: 900}, Parts: Parts{Cost: 3}}
	wantAbout(t, "share", s.Own().Metering.CostPerMinute, 300, 0)
}

func TestLearnedLimitIsUsedWithoutThrottling(t *testing.T) {
	llm := Price{InputTokens: 400, MaxOutputTokens: 200}
	for name, c := range map[string]struct {
		provider provider
		price    Price
	}{
		"OpenAI tokens":         {provider{limit: 90_000, amount: reserved, names: openAITokens}, llm},
		"OpenAI requests":       {provider{limit: 60, amount: each(1), names: openAIRequests}, llm},
		"estimate is too low":   {provider{limit: 90_000, amount: each(900), names: openAITokens}, llm},
		"estimate is too high":  {provider{limit: 90_000, amount: each(200), names: openAITokens}, llm},
		"large jobs":            {provider{limit: 30_000, amount: reserved, names: openAITokens}, Price{InputTokens: 2500, MaxOutputTokens: 500}},
		"tokens, fixed windows": {provider{limit: 90_000, amount: reserved, names: openAITokens, fixed: true}, llm},
		"plain, fixed windows":  {provider{limit: 300, amount: each(1), names: plainRequests, fixed: true}, Price{}},
		"Anthropic output":      {provider{limit: 8000, amount: each(100), names: anthropicOut}, Price{InputTokens: 50, MaxOutputTokens: 32_000}},
	} {
		for _, took := range []time.Duration{50 * time.Millisecond, 2 * time.Second} {
			s := newMeteredSim(Metering{LearnLimits: true, StartRPS: 10})
			provider := c.provider
			p := s.add(meteredTenant{jobs: endless, price: c.price, usage: Usage{Input: 50, Output: 100, Reported: true}, took: took, provider: &provider})
			s.run(10 * time.Minute)
			used := s.count(p, 2*time.Minute, s.now) * provider.amount(&c.price) / 8 / provider.limit
			if used < 0.9 || s.throttled*100 > len(s.sent) {
				t.Errorf("%s, %v: %.2f of the limit used, %d of %d requests throttled", name, took, used, s.throttled, len(s.sent))
			}
		}
	}
}

func TestLearnedLimitNeverRaisesTheConfiguredRate(t *testing.T) {
	s := newMeteredSim(Metering{})
	s.target.Configure(Settings{RPS: 2, MaxConcurrent: 9, Metering: Metering{LearnLimits: true}})
	p := s.add(meteredTenant{jobs: endless, provider: &provider{limit: 1e6, amount: each(1), names: plainRequests}})
	s.run(time.Minute)
	wantAbout(t, "requests", s.count(p, 0, s.now), 120, 0.01)
}

func TestTenantsShareAKeyAndOtherKeysDoNotWait(t *testing.T) {
	s := newMeteredSim(Metering{LearnLimits: true, LLMTokens: true, StartRPS: 10, Weights: NewWeights(map[string]float64{"gold": 2})})
	slow := &provider{limit: 60_000, amount: reserved, names: openAITokens}
	tenant := func(user string, tokens float64, key byte, p *provider) *meteredTenant {
		price := Price{InputTokens: tokens - 1, MaxOutputTokens: 1, User: user, Key: [16]byte{key}}
		return s.add(meteredTenant{jobs: endless, price: price, took: time.Second, provider: p})
	}
	other := tenant("", 500, 2, &provider{limit: 600_000, amount: reserved, names: openAITokens})
	small, large := tenant("", 100, 1, slow), tenant("", 2000, 1, slow)
	s.run(2 * time.Minute)
	late := tenant("gold", 500, 1, slow)
	s.run(10 * time.Minute)
	for p, want := range map[*meteredTenant]float64{small: 15_000, large: 15_000, late: 30_000, other: 600_000} {
		got := s.count(p, 2*time.Minute, s.now) * reserved(&p.price) / 10
		wantAbout(t, fmt.Sprint("tokens a minute of ", p.price), got, want, 0.03)
	}
}

func TestRampFindsALimitThatNoHeaderStates(t *testing.T) {
	s := newMeteredSim(Metering{LearnLimits: true, StartRPS: 10})
	p := s.add(meteredTenant{jobs: endless, took: 3 * time.Second, provider: &provider{limit: 3000, amount: each(1)}})
	s.run(3 * time.Second)
	wantAbout(t, "requests before the first response", s.count(p, 0, s.now), 30, 0.05)
	s.run(10 * time.Minute)
	if used := s.count(p, 2*time.Minute, 10*time.Minute) / 8 / 3000; used < 0.9 || s.throttled*100 > len(s.sent) {
		t.Errorf("%.2f of the limit used, %d of %d requests throttled", used, s.throttled, len(s.sent))
	}
}

func TestETAIncludesCostAndLearnedLimits(t *testing.T) {
	for name, m := range map[string]Metering{"cost": {CostPerMinute: 60_000, LLMTokens: true}, "learned": {LearnLimits: true, StartRPS: 10}} {
		for tenants := 1; tenants <= 3; tenants++ {
			s := newMeteredSim(m)
			limit := &provider{limit: 60_000, amount: reserved, names: openAITokens}
			var p *meteredTenant
			for range tenants {
				p = s.add(meteredTenant{jobs: 300, price: Price{InputTokens: 800, MaxOutputTokens: 200}, took: time.Second, provider: limit})
			}
			s.run(30 * time.Second)
			eta := s.target.ETA(&p.flow, p.jobs-1, (tenants-1)*p.jobs, at(s.now))
			s.run(time.Hour)
			wantAbout(t, fmt.Sprint(name, " with ", tenants, " tenants"), eta.For.Seconds(), s.sent[len(s.sent)-1].at.Seconds()-30, 0.05)
		}
	}
}

// Whatever happens to keys, failures and settings, every job runs and the target keeps nothing.
func TestNoFlowIsLostAtAKey(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		s := newMeteredSim(Metering{LearnLimits: true, StartRPS: 10})
		limits := []*provider{{limit: 20, amount: each(1), names: plainRequests, fixed: true}, {limit: 30, amount: each(1)}}
		var all []*meteredTenant
		for range rapid.IntRange(1, 25).Draw(t, "steps") {
			key := rapid.IntRange(0, 1).Draw(t, "key")
			switch step := rapid.IntRange(0, 5).Draw(t, "step"); {
			case step < 3 || len(all) == 0:
				all = append(all, s.add(meteredTenant{jobs: 15, price: Price{Key: [16]byte{byte(key)}}, took: time.Second, provider: limits[key]}))
			case step == 3:
				rapid.SampledFrom(all).Draw(t, "withdrawn").jobs = 0
			case step == 4:
				rapid.SampledFrom(all).Draw(t, "rekeyed").price.Key[0] = byte(key)
			default:
				s.target.Configure(Settings{RPS: 1000, MaxConcurrent: 3, Metering: Metering{LearnLimits: key == 0, CostPerMinute: 600}})
				s.target.ClearSlowDowns()
			}
			s.run(time.Duration(rapid.IntRange(0, 5000).Draw(t, "ms")) * time.Millisecond)
		}
		s.run(24 * time.Hour)
		for s.target.Forget(at(s.now)) != nil {
		}
		for _, p := range all {
			if p.jobs > 0 || s.target.Holds(&p.flow) {
				t.Fatalf("a flow has %d jobs left or is still held", p.jobs)
			}
		}
		if m := s.target.meter; m.busyKeys != 0 || m.parked != 0 {
			t.Fatalf("%d busy keys and %d parked flows are left", m.busyKeys, m.parked)
		}
	})
}

func TestUnusedKeysAreDropped(t *testing.T) {
	s := newMeteredSim(Metering{LearnLimits: true})
	for i := range 1000 {
		s.add(meteredTenant{jobs: 1, price: Price{Key: [16]byte{byte(i), byte(i >> 8)}}})
		s.run(time.Minute)
	}
	if n := len(s.target.meter.keys); n > minPruneKeys {
		t.Errorf("%d keys are kept", n)
	}
}

func TestWeightsRoundTrip(t *testing.T) {
	want := map[string]float64{"a b": 0.5, "": 2, "c": 1e6}
	if got := NewWeights(want).Map(); !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
