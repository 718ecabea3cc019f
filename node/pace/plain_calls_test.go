package pace

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"
)

func withSlots(n int) Settings { return Settings{RPS: 10_000, MaxConcurrent: n} }

func withAuto() Settings {
	return Settings{RPS: 10_000, MaxConcurrent: RouteMaxConcurrent, Adaptive: true}
}

func heavyUser(clients int, seconds float64) *plainUser {
	return &plainUser{clients: clients, steps: []plainStep{{work: seconds, subject: 1}}, sigma: 0.2}
}

func pageReader(clients int, pause float64) *plainUser {
	return &plainUser{clients: clients, steps: []plainStep{{work: 0.02, subject: 2}}, pause: pause, from: 1}
}

// cloner sends two cheap requests before each expensive one, as git does. The last two have one path.
func cloner(clients int) *plainUser {
	steps := []plainStep{{work: 0.02, subject: 3}, {work: 0.02, subject: 4}, {work: 1, subject: 4, bytes: 10 << 20}}
	return &plainUser{clients: clients, steps: steps, sigma: 0.1, fetches: true}
}

func poller(clients int, sigma float64) *plainUser {
	return &plainUser{clients: clients, steps: []plainStep{{wait: 30, subject: 5}}, sigma: sigma}
}

func TestUsersWithWorkGetEqualTime(t *testing.T) {
	for seed := range uint64(40) {
		random := rand.New(rand.NewPCG(seed, 1))
		slots, shortest := 1+random.IntN(8), 0.002*math.Pow(100, random.Float64())
		users := make([]*plainUser, 2+random.IntN(5))
		for i := range users {
			users[i] = heavyUser(2*slots+2, shortest*math.Pow(150, random.Float64()))
			users[i].sigma = 0.6 * random.Float64()
		}
		v := newService(withSlots(slots), slots, seed, users...)
		each := 10_000 * shortest
		v.run(each * float64(len(users)) / float64(slots))
		for _, u := range users {
			if math.Abs(u.held/each-1) > 0.05 {
				t.Errorf("seed %d: calls of %.3f s got %.2f of an equal share", seed, u.steps[0].work, u.held/each)
			}
			if longest := u.percentile(1); longest > v.now/2 {
				t.Errorf("seed %d: a call took %.0f s of %.0f", seed, longest, v.now)
			}
		}
	}
}

func TestCallsCountEquallyUnlessPlainAndShortOfSlots(t *testing.T) {
	for name, c := range map[string]struct {
		settings Settings
		models   bool
	}{
		"model calls": {withSlots(4), true},
		"rate":        {Settings{RPS: 2, MaxConcurrent: 16}, false},
		"cost budget": {Settings{RPS: 10_000, MaxConcurrent: 8, Metering: Metering{CostPerMinute: 120}}, false},
	} {
		slow, fast := heavyUser(20, 5), heavyUser(20, 0.05)
		v := newService(c.settings, 16, 1, slow, fast)
		v.models = c.models
		v.run(300)
		if a, b := len(slow.latencies), len(fast.latencies); a < 200 || b > a+10 {
			t.Errorf("%s: %d slow and %d fast calls", name, a, b)
		}
	}
}

func TestSlotIsKeptForLightUser(t *testing.T) {
	for _, c := range []struct{ clients, pages int }{{1, 190}, {8, 1000}} {
		light, heavy := pageReader(c.clients, 0.1), heavyUser(20, 3)
		newService(withSlots(4), 4, 1, light, heavy).run(27)
		if len(light.latencies) < c.pages || light.percentile(0.9) > 0.1 {
			t.Errorf("%d clients got %d pages, with a p90 of %.2f s", c.clients, len(light.latencies), light.percentile(0.9))
		}
		if share := heavy.held / 27 / 4; share < 0.7 {
			t.Errorf("beside %d clients, the heavy user got %.2f of the time", c.clients, share)
		}
	}
}

func TestSlotIsKeptFromManyHeavyUsers(t *testing.T) {
	users := []*plainUser{pageReader(1, 0.5)}
	for range 30 {
		users = append(users, cloner(1))
	}
	v := newService(withSlots(4), 4, 1, users...)
	v.run(30)
	v.run(60)
	if p90 := users[0].percentile(0.9); p90 > 0.1 {
		t.Errorf("the light user's p90 is %.2f s", p90)
	}
}

func TestNoSlotIdlesWithoutNeed(t *testing.T) {
	for name, c := range map[string]struct {
		slots        int
		light, heavy *plainUser
	}{
		"alone":               {4, pageReader(0, 0), heavyUser(20, 3)},
		"one slot":            {1, pageReader(1, 1), heavyUser(20, 3)},
		"light user has gone": {4, pageReader(1, 1000), heavyUser(20, 3)},
		"all calls are short": {4, pageReader(1, 1), heavyUser(20, 0.03)},
	} {
		v := newService(withSlots(c.slots), c.slots, 1, c.light, c.heavy)
		v.run(15)
		v.run(30)
		if used := (c.light.held + c.heavy.held) / 30 / float64(c.slots); used < 0.999 {
			t.Errorf("%s: %.3f of the slots were in use", name, used)
		}
	}
}

func TestLongCallWithinItsShareLeavesNoDebt(t *testing.T) {
	user := pageReader(1, 1)
	v := newService(withSlots(4), 4, 1, user, heavyUser(20, 1))
	v.run(10)
	user.steps = []plainStep{{work: 100}}
	v.pausing = append(v.pausing, &plainRequest{user: user, arrival: v.now})
	v.run(0.01)
	user.steps = []plainStep{{work: 0.02}}
	v.run(150)
	if longest, next := user.percentile(1), user.percentile(0.999); longest < 100 || next > 5 {
		t.Errorf("the two longest calls took %.1f and %.1f s", longest, next)
	}
}

func TestAutoKeepsTheQueueOutOfTheServer(t *testing.T) {
	for seed := range uint64(3) {
		for name, c := range map[string]struct {
			heavy  *plainUser
			shares bool
			want   int // responses to the heavy user: 0.7 of the server's capacity
		}{
			"workers":   {heavyUser(20, 3), false, 280},
			"processor": {cloner(30), true, 800},
		} {
			light := pageReader(1, 0.1)
			v := newService(withAuto(), 4, seed, light, c.heavy)
			v.shares = c.shares
			v.run(120)
			v.run(300)
			if p90, got := light.percentile(0.9), len(c.heavy.latencies); p90 > 0.1 || got < c.want {
				t.Errorf("%s, seed %d: a p90 of %.2f s beside %d heavy calls", name, seed, p90, got)
			}
		}
	}
}

func TestAutoOpensUpToServerWithRoom(t *testing.T) {
	heavy := heavyUser(100, 1)
	v := newService(withAuto(), 200, 1, pageReader(1, 0.1), heavy)
	v.run(15)
	v.run(30)
	if got := len(heavy.latencies); got < 2800 {
		t.Errorf("%d responses, of 3,000 without a limit", got)
	}
}

func TestAutoDoesNotCountLongPolls(t *testing.T) {
	for name, c := range map[string]struct {
		polls  *plainUser
		pause  float64
		within float64
	}{
		"ended by a timer": {poller(40, 0), 100, 1},
		"ended by events":  {poller(40, 0.4), 5, 1},
		"hundreds":         {poller(300, 0), 5, 1},
	} {
		light := pageReader(1, c.pause)
		v := newService(withAuto(), 4, 1, light, c.polls)
		v.run(c.within)
		v.run(300)
		if open := c.polls.held / 300 / float64(c.polls.clients); open < 0.98 || light.percentile(1) > 0.1 {
			t.Errorf("%s: %.2f of the polls were open, and a page took %.2f s", name, open, light.percentile(1))
		}
	}
}

func TestAutoLimitsWorkBesideLongPolls(t *testing.T) {
	polls, clones := poller(40, 0), cloner(30)
	clones.from = 60
	v := newService(withAuto(), 2, 1, pageReader(1, 0.3), polls, clones)
	v.shares = true
	v.run(240)
	v.run(120)
	if p90 := v.users[0].percentile(0.9); v.peak > 25 || p90 > 0.1 || len(polls.latencies) == 0 {
		t.Errorf("the server had %d requests at once and %d polls, and the pages' p90 is %.2f s", v.peak, len(polls.latencies), p90)
	}
}

func TestAutoHoldsAFirstBurstOfSlowWork(t *testing.T) {
	for _, sigma := range []float64{0, 0.3} {
		heavy := heavyUser(200, 10)
		heavy.sigma = sigma
		v := newService(withAuto(), 4, 1, heavy)
		v.run(300)
		first := v.peak
		v.run(1200)
		if first > 16 || v.peak > 16 {
			t.Errorf("sigma %v: the server had %d requests at first, and %d later", sigma, first, v.peak)
		}
	}
}

// crowd returns n users like the given one.
func crowd(n int, like *plainUser) []*plainUser {
	users := make([]*plainUser, n)
	for i := range users {
		users[i] = &plainUser{clients: like.clients, steps: like.steps, sigma: like.sigma, from: like.from}
	}
	return users
}

func TestPageAfterALongCallWaitsOneRound(t *testing.T) {
	for _, clients := range []int{1, 4} {
		user := &plainUser{clients: 1, steps: []plainStep{{work: 30, subject: 6}, {work: 0.02, subject: 2}}, from: 3}
		newService(withSlots(4), 4, 1, append(crowd(12, heavyUser(clients, 0.5)), user)...).run(200)
		if longest := user.percentile(1); longest > 6 {
			t.Errorf("beside users with %d clients, a page took %.1f s", clients, longest)
		}
	}
}

func TestUsersWithOneCallAtATimeDoNotOutrunABacklog(t *testing.T) {
	backlog := heavyUser(10, 10)
	newService(withSlots(4), 4, 1, append(crowd(11, heavyUser(1, 10)), backlog)...).run(3000)
	if share := backlog.held / 1000; share < 0.9 {
		t.Errorf("the user with a backlog got %.2f of an equal share", share)
	}
}

func TestHealthCheckCostsShortCallsLittle(t *testing.T) {
	heavy := heavyUser(20, 0.3)
	newService(withSlots(2), 2, 1, pageReader(1, 9), heavy).run(100)
	if share := heavy.held / 200; share < 0.9 {
		t.Errorf("the heavy user got %.2f of the time", share)
	}
}

func TestAutoLimitsSlowQueriesBesideAFastHealthCheck(t *testing.T) {
	check := &plainUser{clients: 1, steps: []plainStep{{wait: 0.002, subject: 7}}, pause: 1}
	v := newService(withAuto(), 4, 1, check, heavyUser(30, 3))
	v.run(60)
	v.run(300)
	if v.peak > 16 {
		t.Errorf("the server had %d queries at once", v.peak)
	}
}

func TestAutoServesPagesBesideManyPolls(t *testing.T) {
	answered := &plainUser{clients: 1, steps: []plainStep{{wait: 0.5, subject: 5}, {wait: 30, subject: 5}}, pause: 1}
	late := poller(1, 0)
	late.from = 2
	for name, users := range map[string][]*plainUser{
		"random lengths":     crowd(200, poller(1, 0.1)),
		"one user":           {poller(200, 0.1)},
		"a familiar subject": append(crowd(40, late), answered),
	} {
		light := pageReader(1, 12)
		newService(withAuto(), 4, 1, append(users, light)...).run(600)
		if longest := slices.Max(light.latencies[1:]); longest > 5 {
			t.Errorf("%s: a page took %.1f s", name, longest)
		}
	}
}

func TestAutoPassesPollsOfTwoLengths(t *testing.T) {
	short := poller(30, 0)
	short.steps[0].wait = 10
	v := newService(withAuto(), 4, 1, short, poller(10, 0))
	v.run(40)
	v.run(300)
	if longest := short.percentile(1); longest > 11 {
		t.Errorf("a poll of 10 s took %.0f s", longest)
	}
}

func TestAutoFindsAQueueThatPingsMiss(t *testing.T) {
	for name, ping := range map[string]plainStep{"a front server answers": {wait: 0.001}, "no pings": {}} {
		for seed := range uint64(5) {
			heavy := heavyUser(100, 0.4)
			v := newService(withAuto(), 4, seed, heavy)
			v.ping = ping
			v.run(30)
			v.run(100)
			if v.peak > 17 || len(heavy.latencies) < 900 {
				t.Errorf("%s, seed %d: %d calls, up to %d at once", name, seed, len(heavy.latencies), v.peak)
			}
			heavy.steps = []plainStep{{wait: 30}}
			v.run(20)
			if len(heavy.queue) > 0 {
				t.Errorf("%s, seed %d: %d polls wait after the overload", name, seed, len(heavy.queue))
			}
		}
	}
}

func TestAutoHoldsNoCallsThatOnlyWait(t *testing.T) {
	for seed := range uint64(20) {
		polls := &plainUser{clients: 100, steps: []plainStep{{wait: 5}}, sigma: float64(seed%4) / 2}
		newService(withAuto(), 4, seed, polls).run(100)
		if open := polls.held / 100 / 100; open < 0.98 {
			t.Errorf("seed %d: %.2f of the polls were open", seed, open)
		}
	}
}

func TestPingsTakeLittleOfTheServersTime(t *testing.T) {
	for _, work := range []float64{0.002, 0.03, 0.3, 1} {
		for _, from := range []float64{0, 5} {
			heavy := heavyUser(50, 0.4)
			heavy.from = from
			v := newService(withAuto(), 4, 1, pageReader(1, 1), heavy)
			v.ping.work = work
			v.run(600)
			if share := float64(v.pings) * work / 600; share > 0.02 || len(heavy.latencies) < 4200 {
				t.Errorf("pings of %v s took %.3f of the time, beside %d calls from %v s on", work, share, len(heavy.latencies), from)
			}
		}
	}
}
