package pace

import (
	"fmt"
	"testing"
	"time"
)

var (
	routeMetering = Metering{LearnLimits: true, StartRPS: 10}
	chatCall      = Price{InputTokens: 400, MaxOutputTokens: 200, ClientWaits: true}
)

// providersOf returns a provider of each kind that allows the given number of chatCalls a minute.
func providersOf(calls float64) map[string]provider {
	return map[string]provider{
		"bucket of requests":       {limit: calls, amount: each(1), names: openAIRequests, candid: true},
		"bucket of tokens":         {limit: calls * 600, amount: reserved, names: openAITokens, candid: true},
		"bucket, estimate too low": {limit: calls * 800, amount: each(800), names: openAITokens, candid: true},
		"bucket, estimate too big": {limit: calls * 300, amount: each(300), names: openAITokens, candid: true},
		"bucket, plain names":      {limit: calls, amount: each(1), names: plainRequests, candid: true},
		"bucket, no headers":       {limit: calls, amount: each(1), candid: true},
		"bucket, no wait":          {limit: calls, amount: each(1), silent: true},
		"window":                   {limit: calls, amount: each(1), names: plainRequests, fixed: true, candid: true},
		"window, OpenAI's names":   {limit: calls, amount: each(1), names: openAIRequests, fixed: true, candid: true},
		"window, no headers":       {limit: calls, amount: each(1), fixed: true, candid: true},
	}
}

// eachKey runs a test for each provider and call duration, on a new key and on one that has made a call two minutes ago.
func eachKey(t *testing.T, limit float64, test func(t *testing.T, s *meteredSim, caller meteredTenant)) {
	t.Helper()
	for name, p := range providersOf(limit) {
		for _, took := range []time.Duration{100 * time.Millisecond, 3 * time.Second, 30 * time.Second} {
			if took > 10*time.Second && (name == "bucket, plain names" || name == "bucket, estimate too big") {
				continue // reports that come this late correct a wrong assumption too slowly; these take up to 1.5 times the least time
			}
			for _, key := range []string{"new", "used"} {
				t.Run(fmt.Sprintf("%s/%v a minute/%v/%s", name, limit, took, key), func(t *testing.T) {
					s := newMeteredSim(routeMetering)
					caller := meteredTenant{jobs: 1, price: chatCall, took: took, provider: new(p)}
					if key == "used" {
						s.add(caller)
					}
					s.run(2 * time.Minute)
					test(t, s, caller)
				})
			}
		}
	}
}

func TestCallsThatFitTheQuotaAreNotDelayed(t *testing.T) {
	eachKey(t, 60, func(t *testing.T, s *meteredSim, caller meteredTenant) {
		caller.jobs = 60
		p := s.add(caller)
		if s.run(100 * time.Millisecond); p.jobs > 0 || s.throttled > 0 {
			t.Errorf("%d calls wait, and %d were throttled", p.jobs, s.throttled)
		}
	})
}

// Without a node, each call above the limit gets one rejection, or three with an SDK's retries. The node causes fewer than
// that, and fewer than the first unless the limit is a bucket that no header describes.
func TestCallsThatExceedTheQuotaTakeTheLeastTime(t *testing.T) {
	for _, limit := range []float64{50, 400} {
		eachKey(t, limit, func(t *testing.T, s *meteredSim, caller meteredTenant) {
			caller.jobs = int(3.5 * limit)
			p := s.add(caller)
			s.run(time.Hour)
			least := 150*time.Second + caller.took
			if caller.provider.fixed {
				least += 30 * time.Second
			}
			took := s.sent[len(s.sent)-1].ends - 2*time.Minute
			direct := 2.5 * limit
			if caller.provider.names == nil && !caller.provider.fixed {
				direct *= 3
			}
			if p.jobs > 0 || took > least*115/100 || float64(s.throttled) > direct {
				t.Errorf("%d calls are left after %v (least %v), with %d rejections", p.jobs, took, least, s.throttled)
			}
		})
	}
}

func TestThrottleEndsWithTheBacklog(t *testing.T) {
	eachKey(t, 60, func(t *testing.T, s *meteredSim, caller meteredTenant) {
		caller.jobs = 100
		s.add(caller)
		s.run(3 * time.Minute)
		caller.jobs = 60
		p := s.add(caller)
		if s.run(100 * time.Millisecond); p.jobs > 0 {
			t.Errorf("%d calls wait", p.jobs)
		}
	})
}

func TestLastOfAQuotaIsSpentAtOnce(t *testing.T) {
	for name, price := range map[string]Price{"waiting clients": {ClientWaits: true}, "queued jobs": {}} {
		s := newMeteredSim(Metering{LearnLimits: true})
		github := &provider{limit: 5000, used: 4899, amount: each(1), names: plainRequests, fixed: true}
		s.add(meteredTenant{jobs: 1, price: price, provider: github})
		s.run(time.Second)
		p := s.add(meteredTenant{jobs: 100, price: price, took: 50 * time.Millisecond, provider: github})
		if s.run(200 * time.Millisecond); p.jobs > 0 || s.throttled > 0 {
			t.Errorf("%s: %d wait, and %d were throttled", name, p.jobs, s.throttled)
		}
	}
}

func TestClientOvertakesQueuedJobsThatAreSpread(t *testing.T) {
	s := newMeteredSim(routeMetering)
	github := &provider{limit: 5000, used: 4990, amount: each(1), names: plainRequests, fixed: true}
	batch := s.add(meteredTenant{jobs: endless, provider: github})
	s.run(20 * time.Second)
	wantAbout(t, "queued jobs in a third of the window", s.count(batch, 0, s.now), 4, 0.3)
	p := s.add(meteredTenant{jobs: 5, price: Price{ClientWaits: true}, provider: github})
	if s.run(10 * time.Millisecond); p.jobs > 0 {
		t.Errorf("%d calls wait", p.jobs)
	}
}

func TestLeastWaitIsCloseBelowTheRealWait(t *testing.T) {
	for _, name := range []string{"bucket of requests", "bucket of tokens", "window", "window, no headers"} {
		s := newMeteredSim(routeMetering)
		p := s.add(meteredTenant{jobs: 400, price: chatCall, took: 3 * time.Second, provider: new(providersOf(50)[name])})
		if s.run(time.Second); p.provider.names == nil { // such a limit shows when the second window is full
			s.run(70 * time.Second)
		}
		from := s.now
		least := s.target.LeastWait(&p.flow, &p.price, p.jobs-1, at(from))
		s.run(time.Hour)
		if wait := s.sent[len(s.sent)-1].at - from; least > wait*51/50 || least < wait*9/10 {
			t.Errorf("%s: the least wait is %v, and the real one %v", name, least, wait)
		}
	}
}

func TestFlowsOfOneTenantHaveOneShare(t *testing.T) {
	s := newMeteredSim(Metering{})
	s.target.Configure(Settings{RPS: 10, MaxConcurrent: 9, Metering: Metering{LearnLimits: true}})
	var models []*meteredTenant
	for model := range byte(5) {
		models = append(models, s.add(meteredTenant{jobs: endless, price: Price{Key: [16]byte{model}, Tenant: [16]byte{1}}}))
	}
	for _, p := range models[1:] {
		p.flow.JoinShare(&models[0].flow)
	}
	other := s.add(meteredTenant{jobs: endless, price: Price{Tenant: [16]byte{2}}})
	s.run(100 * time.Second)
	wantAbout(t, "the other tenant's requests", s.count(other, 0, s.now), 500, 0.01)
	for _, p := range models {
		wantAbout(t, "requests for one model", s.count(p, 0, s.now), 100, 0.05)
	}
}

func TestFlowsOfOneTenantHaveOneShareOfAKey(t *testing.T) {
	s := newMeteredSim(Metering{LearnLimits: true})
	limit := &provider{limit: 600, amount: each(1), names: openAIRequests}
	first, second := s.add(meteredTenant{jobs: endless, provider: limit}), s.add(meteredTenant{jobs: endless, provider: limit})
	second.flow.JoinShare(&first.flow)
	other := s.add(meteredTenant{jobs: endless, provider: limit})
	s.run(5 * time.Minute)
	wantAbout(t, "the tenant's requests", s.count(first, time.Minute, s.now)+s.count(second, time.Minute, s.now), s.count(other, time.Minute, s.now), 0.01)
}

func TestSporadicRejectionsDoNotSlowAKey(t *testing.T) {
	s := newMeteredSim(routeMetering)
	overloaded := &provider{limit: 1e6, amount: each(1), rejectsEvery: 6}
	p := s.add(meteredTenant{jobs: 1000, price: chatCall, took: 30 * time.Second, provider: overloaded})
	if s.run(2 * time.Second); p.jobs > 0 || s.throttled == 0 {
		t.Errorf("%d calls wait after %d rejections", p.jobs, s.throttled)
	}
}

// Until the first rejection returns, a burst that exceeds the quota looks like one that fits. The rate therefore sets both the
// rejections of the one and the delay of the other. The log has the figures.
func TestFirstBurstStopsAtItsFirstRejections(t *testing.T) {
	const calls, rejectsIn = 400, 100 * time.Millisecond
	for _, rps := range []float64{10_000, 2000, 1000, 500, 250} {
		burst := func(limit float64) (rejected int, lastStart time.Duration) {
			s := newMeteredSim(routeMetering)
			s.target.Configure(Settings{RPS: rps, MaxConcurrent: 4096, Metering: routeMetering})
			p := providersOf(limit)["bucket of requests"]
			p.rejectsIn = rejectsIn
			s.add(meteredTenant{jobs: calls, price: chatCall, took: time.Second, provider: &p})
			s.run(time.Hour)
			return s.throttled, s.sent[calls-1].at
		}
		rejected, drained := burst(50)
		_, delay := burst(10 * calls)
		t.Logf("rps %v: %d rejections, and the last call starts after %v; in a burst that fits, after %v", rps, rejected, drained, delay)
		if float64(rejected) > rps*rejectsIn.Seconds()+10 || delay.Seconds() > calls/rps {
			t.Errorf("rps %v: want only the rejections of one round trip, and only the rate's delay", rps)
		}
	}
}
