package pace

import (
	"slices"
	"strconv"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/aquifer-fleet/aquifer/internal/wire/waitreason"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/quota"
)

// sender is a tenant of a lobby.
type sender struct {
	flow         Flow[*sender]
	price        Price
	jobs, served int
	since        int // the number of the dispatch at which its present wait began
}

// lobby simulates a Target whose dispatches end in order, one in each step.
type lobby struct {
	target  *Target[*sender]
	kind    string
	slots   int
	step    time.Duration
	now     time.Time
	running []Slot[*sender]
	tenants uint32
	started int
}

// Pooled calls wait in the fair queue of their key, and the others in that of the target.
var lobbyKinds = []string{"jobs", "model calls", "plain calls", "pooled calls"}

func newLobby(kind string, slots int, step time.Duration) *lobby {
	s := withSlots(slots)
	s.Metering.LearnLimits = kind != "jobs"
	if kind == "pooled calls" {
		s.MaxConcurrent = 1000
	}
	return &lobby{target: NewTarget[*sender](s), kind: kind, slots: slots, step: step, now: time.Unix(1, 0)}
}

func (l *lobby) Reserve(_ quota.Demand, _ quota.Prospect, overtakes bool) (time.Duration, bool) {
	return time.Hour, !overtakes && len(l.running) < l.slots
}
func (*lobby) DrainTime(quota.Demand, float64) time.Duration { return 0 }
func (*lobby) OutageReason() waitreason.Reason               { return waitreason.None }
func (*lobby) Bottleneck(quota.Demand) quota.Bottleneck      { return quota.Bottleneck{} }

// enter adds a new tenant.
func (l *lobby) enter(jobs int) *sender {
	l.tenants++
	s := &sender{jobs: jobs, since: l.started}
	s.flow.Lane = s
	s.price = Price{User: strconv.Itoa(int(l.tenants)), ClientWaits: true, Plain: l.kind == "plain calls", Subject: l.tenants}
	if l.kind == "pooled calls" {
		s.price.Pooled = l
	}
	l.target.Introduce(&s.flow, uint64(l.tenants), l.kind != "jobs", l.now)
	l.target.Add(&s.flow)
	return s
}

// run takes the given number of steps.
func (l *lobby) run(steps int) {
	for range steps {
		l.now = l.now.Add(l.step)
		if len(l.running) > 0 {
			slot, ok := l.running[0], Signal{Status: 200}
			l.running = l.running[1:]
			if slot.Metered() {
				l.target.Settle(slot, ok, l.now)
			}
			l.target.Done(slot, ok, l.now)
		}
		for f, _ := l.target.Next(l.now); f != nil; f, _ = l.target.Next(l.now) {
			l.start(f.Lane)
		}
	}
}

func (l *lobby) start(s *sender) {
	var slot Slot[*sender]
	ok := true
	if l.kind == "jobs" {
		slot = l.target.Start(1, s.jobs > 1, l.now)
	} else {
		slot, _, ok = l.target.StartMetered(&s.price, s.jobs > 1, l.now)
	}
	if ok {
		l.target.DepartCost(slot, l.now)
		l.running = append(l.running, slot)
		l.started++
		s.jobs, s.served, s.since = s.jobs-1, s.served+1, l.started
	}
}

func TestEveryWaitIsBoundedUnderAnyStreamOfNewcomers(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		step := rapid.SampledFrom([]time.Duration{10 * time.Millisecond, 200 * time.Millisecond, 2 * time.Second}).Draw(t, "step")
		l := newLobby(rapid.SampledFrom(lobbyKinds).Draw(t, "kind"), rapid.IntRange(1, 6).Draw(t, "slots"), step)
		var waiting []*sender
		for range rapid.IntRange(1, 4).Draw(t, "regulars") {
			waiting = append(waiting, l.enter(1e6))
		}
		l.run(100)
		bursts := rapid.SliceOfN(rapid.IntRange(0, 4), 1, 20).Draw(t, "bursts")
		jobs := rapid.IntRange(1, 2).Draw(t, "jobs")
		const round = 80 // dispatches, however many newcomers wait
		position, behind := map[*sender]int{}, map[*sender]int{}
		for i := range 300 {
			for range bursts[i%len(bursts)] {
				s := l.enter(jobs)
				position[s], waiting = len(waiting), append(waiting, s)
			}
			l.run(1)
			waiting = slices.DeleteFunc(waiting, func(s *sender) bool { return s.jobs == 0 })
			for _, s := range waiting {
				if _, known := behind[s]; s.served > 0 && !known {
					behind[s] = len(waiting)
				}
				bound := round
				if s.served == 0 {
					bound += (jobs + 1) * position[s]
				} else if s.served == 1 && l.kind == "jobs" { // its second job waits for the newcomers behind its first
					bound += (jobs + 1) * behind[s]
				}
				if l.started-s.since > bound {
					t.Fatalf("tenant %s has waited for more than %d dispatches after %d of its own", s.price.User, bound, s.served)
				}
			}
		}
	})
}

func forEachKind(t *testing.T, test func(*testing.T, *lobby)) {
	for _, kind := range lobbyKinds {
		t.Run(kind, func(t *testing.T) { test(t, newLobby(kind, 4, 20*time.Millisecond)) })
	}
}

func TestNewCredentialsGainOnlyTheShareOfTheNewcomers(t *testing.T) {
	forEachKind(t, func(t *testing.T, l *lobby) {
		honest := l.enter(1e6)
		for range 1000 {
			l.enter(1)
			l.enter(1)
			l.run(1)
		}
		if honest.served < 310 || honest.served > 360 {
			t.Errorf("the honest tenant got %d of 1000 dispatches, want a third", honest.served)
		}
	})
}

func TestFirstCallPassesTheBacklogOfAnotherNewcomer(t *testing.T) {
	forEachKind(t, func(t *testing.T, l *lobby) {
		l.enter(10_000)
		bob := l.enter(1)
		l.run(1)
		if bob.served == 0 || bob.since > 2 {
			t.Errorf("Bob has had %d dispatches, the last as number %d", bob.served, bob.since)
		}
	})
}

func TestManyNewTenantsWithBacklogsStartInLinearTime(t *testing.T) {
	forEachKind(t, func(t *testing.T, l *lobby) {
		const tenants = 500
		var last *sender
		for range tenants {
			last = l.enter(1e6)
		}
		l.run(3 * tenants)
		if last.served == 0 {
			t.Error("the last tenant has not started")
		}
	})
}

func TestNewTenantsFirstJobWaitsForOneRoundAsEstimated(t *testing.T) {
	const tenants = 500
	for _, c := range []struct{ jobs, arrivesAfter, together, longest int }{
		{1, 10, 1, tenants}, {3, 10, 1, tenants}, {3, 250, 1, tenants}, {100, 10, 1, tenants}, {100, 250, 1, tenants},
		{3, 700, 100, tenants}, {100, 250, 100, tenants},
		{100, 10, 100, tenants + 2*100}, // the 500 are regulars by then, and get every second dispatch
	} {
		l := newLobby("jobs", 4, 20*time.Millisecond)
		for range tenants {
			l.enter(c.jobs)
		}
		l.run(c.arrivesAfter)
		before := l.started
		var last *sender
		for range c.together {
			last = l.enter(c.jobs)
		}
		estimate := l.target.otherDispatches(&last.flow, 0)
		for last.served == 0 {
			l.run(1)
		}
		if waited := float64(last.since - before); waited > float64(c.longest) || estimate < 0.9*waited || estimate > 1.1*waited {
			t.Errorf("%+v: it waited for %.0f dispatches, and the estimate was %.0f", c, waited, estimate)
		}
	}
}

func TestJobsOfOneAPIKeyLetEveryNewcomerStartFirst(t *testing.T) {
	l := newLobby("pooled calls", 4, 20*time.Millisecond)
	var tenants []*sender
	for range 200 {
		s := l.enter(3)
		s.flow.newcomer.clientWaits, s.price.ClientWaits = false, false
		tenants = append(tenants, s)
	}
	for tenants[199].served == 0 {
		l.run(1)
	}
	if l.started > 220 {
		t.Errorf("the last tenant has waited for %d dispatches", l.started)
	}
	if l.run(600); l.started != 600 {
		t.Errorf("%d of 600 jobs have started", l.started)
	}
}

func TestNewcomerDoesNotPayForAnEarlierOne(t *testing.T) {
	l := newLobby("model calls", 1, time.Second)
	l.enter(1e6)
	l.enter(1).price.Cost = 1e6
	l.run(10)
	late := l.enter(1)
	l.run(maxNewcomerPasses + 1)
	if late.served == 0 {
		t.Error("the newcomer has not started")
	}
}

func TestRecognizedFlowPassesTheNewcomers(t *testing.T) {
	forEachKind(t, func(t *testing.T, l *lobby) {
		for range 100 {
			l.enter(1)
		}
		named := l.enter(1)
		l.run(1)
		l.target.Recognize(&named.flow)
		l.run(3)
		if named.served == 0 {
			t.Error("the flow has not started")
		}
	})
}

func TestKnownTenantsAreBounded(t *testing.T) {
	var k knownTenants
	for tenant := range uint64(5 * generationSize) {
		k.store(tenant, 1, time.Unix(1, 0))
	}
	if n := len(k.current) + len(k.previous); n > 2*generationSize {
		t.Errorf("%d tenants are known", n)
	}
}
