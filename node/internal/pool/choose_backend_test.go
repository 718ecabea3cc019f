package pool

import (
	"fmt"
	"math"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/internal/queue/targets"
	"github.com/aquifer-fleet/aquifer/node/internal/worker"
)

func epoch() time.Time { return time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC) }

// poolOf returns a pool whose members are named m0, m1 and so on.
func poolOf(capacities ...float64) *pool {
	p := new(pool)
	for i, c := range capacities {
		p.add(&member{id: fmt.Sprint("m", i), capacity: c, reputation: newReputation()})
	}
	return p
}

func shareOf(nodes int) targets.PoolShare { return targets.PoolShare{Nodes: nodes, Rate: 1, Slots: 1} }

func (p *pool) pickAt(avoid string, nodes int, now time.Time) (*member, time.Duration) {
	want, c := worker.Choice{Avoid: avoid}, p.conditions(shareOf(nodes), now)
	o := p.options(want, false, &c)
	return p.pick(want, &o, &c)
}

// drive picks n times at the pool's rate. It returns the picks by member ID and the time after the last pick.
func drive(p *pool, n int, now time.Time) (map[string]int, time.Time) {
	picks := map[string]int{}
	for range n {
		if m, _ := p.pickAt("", 1, now); m != nil {
			picks[m.id]++
		}
		now = now.Add(time.Duration(float64(time.Second) / p.rate(now)))
	}
	return picks, now
}

func TestPicksFollowCapacityTimesReputation(t *testing.T) {
	p := poolOf(100, 25, 50)
	p.find("m2").reputation.score = 0.5
	picks, _ := drive(p, 600, epoch())
	if want := "map[m0:400 m1:100 m2:100]"; fmt.Sprint(picks) != want {
		t.Errorf("picks = %v, want %s", picks, want)
	}
}

func TestNewAndRecoveredMembersGetTheirShareWithoutABurst(t *testing.T) {
	p := poolOf(10, 10)
	p.find("m1").reputation.score = minScore
	_, now := drive(p, 100, epoch())
	p.find("m1").reputation.score = 1
	p.add(&member{id: "new", capacity: 10, reputation: newReputation()})
	picks, _ := drive(p, 30, now)
	for _, id := range []string{"m0", "m1", "new"} {
		if picks[id] < 9 || picks[id] > 11 {
			t.Errorf("%s got %d of 30 picks, want a third", id, picks[id])
		}
	}
}

func TestRetryAvoidsThePreviousMemberIfAnotherIsAvailable(t *testing.T) {
	p := poolOf(100, 0.1)
	if m, _ := p.pickAt("m0", 1, epoch()); m.id != "m1" {
		t.Errorf("picked %s, want the other member", m.id)
	}
	if m, _ := p.pickAt("m0", 1, epoch()); m.id != "m0" {
		t.Errorf("picked %s, which is not available for 10 s", m.id)
	}
}

func TestNoMemberExceedsItsShareOfItsCapacity(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		p := poolOf(rapid.SliceOfN(rapid.Float64Range(0.1, 200), 1, 5).Draw(t, "capacities")...)
		shares, now := rapid.IntRange(1, 4).Draw(t, "shares"), epoch()
		lastSend := map[string]time.Time{}
		for range 50 {
			now = now.Add(time.Duration(rapid.IntRange(0, 50).Draw(t, "ms")) * time.Millisecond)
			maxWait := p.conditions(shareOf(shares), now).maxWait
			m, wait := p.pickAt(fmt.Sprint("m", rapid.IntRange(0, 5).Draw(t, "avoid")), shares, now)
			if m == nil {
				continue
			}
			at := now.Add(wait)
			if gap, least := at.Sub(lastSend[m.id]).Seconds(), float64(shares)/m.capacity; gap < least-1e-6 || wait > maxWait {
				t.Fatalf("%s: %v s between two requests, want at least %v s; wait %v", m.id, gap, least, wait)
			}
			lastSend[m.id] = at
			m.observe(feedback{verdict: verdict(rapid.IntRange(0, int(outage)).Draw(t, "verdict")), started: now}, now)
		}
	})
}

func TestRateOfFailingMembersHasAFloorWithinTheirCapacity(t *testing.T) {
	for capacity, want := range map[float64]float64{100: minRate, 0.1: 0.1} {
		p := poolOf(capacity)
		p.members[0].reputation.score = minScore
		if got := p.rate(epoch()); got != want {
			t.Errorf("capacity %v: rate = %v, want %v", capacity, got, want)
		}
	}
}

func TestReputation(t *testing.T) {
	// f is a failure, s a success, h a heartbeat, and a dot is six seconds.
	for _, c := range []struct {
		events  string
		score   float64
		evicted bool
	}{
		{"sh", 1, false},
		{"f", 0.5, false},
		{"fs", 0.75, false},
		{"fh", 0.55, false},
		{"ffff..f", 0.03125, false},
		{"fffff.f", 0.015625, false},
		{"fffff..f", 0.015625, true},
		{"fffff.h.f", 0.0171875, true},
		{"fffff.s.f", 0.0234375, false},
		{"ffffffffffff", minScore, false},
	} {
		r, now, evicted := newReputation(), epoch(), false
		for _, event := range c.events {
			switch event {
			case 'f':
				evicted = r.fail(now)
			case 's':
				r.succeed()
			case 'h':
				r.heartbeat()
			default:
				now = now.Add(6 * time.Second)
			}
		}
		if math.Abs(r.score-c.score) > 1e-9 || evicted != c.evicted {
			t.Errorf("%s: score %v, evicted %t; want %v, %t", c.events, r.score, evicted, c.score, c.evicted)
		}
	}
}

func TestPressureLowersTheRateAndNotTheReputation(t *testing.T) {
	m, start := poolOf(40).members[0], epoch()
	now := start.Add(time.Second)
	for range 3 {
		m.observe(feedback{verdict: pressure, started: start}, now)
	}
	if m.weight(now) != 20 || m.reputation.score != 1 {
		t.Fatalf("after concurrent rejections: weight %v, reputation %v; want 20, 1", m.weight(now), m.reputation.score)
	}
	for range 20 {
		now = now.Add(time.Second)
		m.observe(feedback{verdict: pressure, started: now}, now)
	}
	if m.weight(now) != pace.MinRPS {
		t.Errorf("after many rejections: weight %v, want %v", m.weight(now), pace.MinRPS)
	}
	for range 60 {
		m.observe(feedback{verdict: success}, now)
	}
	if m.weight(now) != 40 {
		t.Errorf("after successes: weight %v, want 40", m.weight(now))
	}
}

func TestRequestedRateHoldsUntilItExpires(t *testing.T) {
	m, now := poolOf(40).members[0], epoch()
	m.observe(feedback{verdict: success, rps: 10, hintTTL: time.Minute}, now)
	m.observe(feedback{verdict: success}, now.Add(time.Minute-1))
	if m.weight(now) != 10 {
		t.Errorf("before the expiry: weight %v, want 10", m.weight(now))
	}
	m.observe(feedback{verdict: success}, now.Add(time.Minute))
	if m.weight(now) != 11 {
		t.Errorf("after the expiry: weight %v, want 11", m.weight(now))
	}
	m.observe(feedback{verdict: success, rps: 1000, hintTTL: time.Minute}, now)
	if m.weight(now) != 40 {
		t.Errorf("after a request for more than the capacity: weight %v, want 40", m.weight(now))
	}
}

func BenchmarkPickFromFullPool(b *testing.B) {
	p, now := new(pool), epoch()
	for i := range maxMembers {
		p.add(&member{id: fmt.Sprint("m", i), capacity: 10, reputation: newReputation()})
	}
	for b.Loop() {
		now = now.Add(time.Millisecond)
		p.pickAt("", 1, now)
	}
}
