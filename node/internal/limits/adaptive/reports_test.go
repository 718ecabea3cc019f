package adaptive_test

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/provider/modelapi"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/adaptive"
)

func counts(running, waiting int) modelapi.Load {
	return modelapi.Load{Counted: true, Running: running, Waiting: waiting}
}

func TestReportsSetLimit(t *testing.T) {
	for name, c := range map[string]struct {
		load   func(inFlight int) modelapi.Load
		want   int
		rising bool
	}{
		"256 slots":                {func(n int) modelapi.Load { return counts(min(n, 256), max(n-256, 0)) }, 320, false},
		"one slot":                 {func(n int) modelapi.Load { return counts(1, n-1) }, 2, false},
		"stated slots":             {func(n int) modelapi.Load { return modelapi.Load{Counted: true, Running: 3, Waiting: n - 3, Slots: 4} }, 4, false},
		"stated slots, no counts":  {func(int) modelapi.Load { return modelapi.Load{Slots: 16} }, 16, true},
		"another client's queue":   {func(int) modelapi.Load { return counts(32, 1000) }, 40, false},
		"counts that stand still":  {func(int) modelapi.Load { return counts(8, 0) }, 16, true},
		"one of several replicas":  {func(int) modelapi.Load { return counts(1, 1) }, adaptive.Initial, true},
		"a server without reports": {func(int) modelapi.Load { return modelapi.Load{} }, adaptive.Initial, true},
	} {
		var l adaptive.Limits
		now, inFlight := time.Unix(1, 0), 0
		for range 12 {
			for ; inFlight < l.Value(); inFlight++ {
				l.Start(now)
			}
			l.Report(c.load(inFlight), now)
		}
		if l.Value() != c.want || l.Rising() != c.rising {
			t.Errorf("%s: the limit is %d, rising %t: %s", name, l.Value(), l.Rising(), l.Explain())
		}
	}
}

func TestReportsAreReadOnlyWhileLimitIsInUse(t *testing.T) {
	l, now := new(adaptive.Limit), time.Unix(1, 0)
	var last adaptive.Ticket
	for range adaptive.Initial/2 + 1 {
		if l.StartReports(now) {
			t.Fatal("reports have started with half of the limit unused")
		}
		last = l.Start(now)
	}
	if !l.StartReports(now) || l.StartReports(now) {
		t.Fatal("want exactly one reader")
	}
	if l.Report(modelapi.Load{}, now) != 0 || l.StartReports(now) || !l.StartReports(now.Add(time.Second)) {
		t.Fatal("a server without counts must be asked again, but only later")
	}
	var next time.Duration
	for range 10 {
		next = l.Report(counts(5, 0), now)
	}
	l.Done(last, adaptive.Sample{}, now)
	if unused := l.Report(counts(4, 0), now); next != 500*time.Millisecond || unused != 0 {
		t.Errorf("the next report is due after %v under a steady load, and after %v without it", next, unused)
	}
}

func TestQueueLowersLimitOnlyToWhatHasLatelyRun(t *testing.T) {
	l, start := new(adaptive.Limit), time.Unix(1, 0)
	for range 20 {
		l.Start(start)
	}
	l.Report(counts(20, 0), start)
	for _, step := range []struct {
		after time.Duration
		want  int
	}{{time.Second, 25}, {2 * time.Minute, 3}} {
		if l.Report(counts(2, 18), start.Add(step.after)); l.Value() != step.want {
			t.Errorf("after %v the limit is %d, want %d", step.after, l.Value(), step.want)
		}
	}
}

func TestReportsDoNotOverruleRejection(t *testing.T) {
	l, now := new(adaptive.Limit), time.Unix(1, 0)
	for range adaptive.Initial - 1 {
		l.Start(now)
	}
	l.Done(l.Start(now), adaptive.Sample{Outcome: adaptive.Overloaded}, now)
	for _, load := range []modelapi.Load{counts(7, 0), counts(6, 1)} {
		if l.Report(load, now); l.Value() != adaptive.Initial-1 {
			t.Errorf("the limit is %d after %+v", l.Value(), load)
		}
	}
}

// A single request has the full throughput, so nothing else keeps the search from a limit of one.
func TestSearchKeepsStatedSlots(t *testing.T) {
	for _, slots := range []int{0, 4} {
		l := new(adaptive.Limit)
		b := newBackend(model{capacity: 1, heavy: true, tokens: true}, 1, l)
		l.Report(modelapi.Load{Slots: slots}, b.time())
		lowest := l.Value()
		for range 2000 {
			b.run(1)
			lowest = min(lowest, l.Value())
		}
		if lowest != max(slots, 1) {
			t.Errorf("with %d stated slots, the lowest limit was %d", slots, lowest)
		}
	}
}

// reportCalls fills the limit, and reports a llama.cpp server of four slots that has a share of the calls.
func reportCalls(l *adaptive.Limit, share float64, progress int, now time.Time) {
	var calls []adaptive.Ticket
	for range l.Value() {
		calls = append(calls, l.Start(now))
	}
	here := int(share * float64(len(calls)))
	l.Report(modelapi.Load{Counted: true, Running: min(here, 4), Waiting: max(here-4, 0), Slots: 4, Progress: int64(progress)}, now)
	for _, call := range calls {
		l.Done(call, adaptive.Sample{}, now)
	}
}

// Round robin can pile all calls on one replica for a long time, and most reports may come from that one. The first ones do here.
func TestOneReplicaDoesNotSetTheLimitOfTwo(t *testing.T) {
	l, now, random := new(adaptive.Limit), time.Unix(1, 0), rand.New(rand.NewPCG(1, 1))
	for i := range 4000 {
		if share := min(0.5+random.Float64(), 1); i%20 == 19 {
			reportCalls(l, 1-share, 1+i/2, now)
		} else {
			reportCalls(l, share, 100+i, now)
		}
		if now = now.Add(time.Second / 2); i >= 40 && l.Value() != 8 {
			t.Fatalf("after %d reports the limit is %d: %s", i, l.Value(), l.Explain())
		}
	}
	for i := range 1300 { // one replica is left
		now = now.Add(time.Second / 2)
		reportCalls(l, 1, 5000+i, now)
	}
	if l.Value() != 4 {
		t.Errorf("with one replica left, the limit is %d: %s", l.Value(), l.Explain())
	}
}

func TestRestartIsNoSecondReplica(t *testing.T) {
	l, now := new(adaptive.Limit), time.Unix(1, 0)
	for i := range 300 { // it restarts every 50 s, once too quickly for a report to fail
		if now = now.Add(time.Second / 2); i == 200 {
			l.Report(modelapi.Load{}, now)
		}
		if reportCalls(l, 1, 1+i%100, now); l.Value() != 4 {
			t.Fatalf("after %d reports the limit is %d: %s", i, l.Value(), l.Explain())
		}
	}
}
