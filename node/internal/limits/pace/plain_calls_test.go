package pace

import (
	"math"
	"math/rand/v2"
	"testing"
)

func withSlots(n int) Settings { return Settings{RPS: 10_000, MaxConcurrent: n} }

func heavyUser(clients int, seconds float64) *plainUser {
	return &plainUser{clients: clients, steps: []plainStep{{work: seconds, subject: 1}}, sigma: 0.2}
}

func pageReader(clients int, pause float64) *plainUser {
	return &plainUser{clients: clients, steps: []plainStep{{work: 0.02, subject: 2}}, pause: pause, from: 1}
}

// crowd returns n users like u.
func crowd(n int, u *plainUser) (users []*plainUser) {
	for range n {
		users = append(users, new(*u))
	}
	return users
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

func TestNoSlotIdles(t *testing.T) {
	for name, c := range map[string]struct {
		slots        int
		light, heavy *plainUser
	}{
		"alone":               {4, pageReader(0, 0), heavyUser(20, 3)},
		"beside a light user": {4, pageReader(1, 1), heavyUser(20, 3)},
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
