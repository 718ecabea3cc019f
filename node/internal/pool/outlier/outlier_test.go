package outlier

import (
	"testing"
	"time"
)

const ms = time.Millisecond

// pair is a backend and its standby, which get ten requests a second from ten users.
type pair struct {
	Site
	first, standby Backend
	now            time.Time
}

// A server sets the duration of a sample, and may change the rest.
type server func(*Sample)

func takes(d time.Duration) server { return func(s *Sample) { s.Took = d } }

func failsIf(test func(*Sample) bool) server {
	return func(s *Sample) {
		if s.Took = 20 * ms; test(s) {
			s.Took = Failed
		}
	}
}

// play returns the worst state of the first backend, and the number of requests to the standby.
func (p *pair) play(seconds int, first, standby server) (worst State, moved int) {
	for i := range 10 * seconds {
		p.now = p.now.Add(100 * ms)
		s := Sample{User: uint64(i % 10), Kind: uint32(i%3 + 1), Page: uint32(i % 3), Ended: p.now}
		sampled := p.Wants(&p.first, s.Kind, true, p.now)
		if sampled {
			p.first.Sent(p.now)
		}
		to, peer, serve := &p.first, &p.standby, first
		if sampled != p.first.State(p.now).Ejected() {
			to, peer, serve = peer, to, standby
			moved++
		}
		serve(&s)
		p.Record(to, s, func() []*Backend { return []*Backend{peer} })
		worst = max(worst, p.first.State(p.now))
	}
	return worst, moved
}

func TestVerdictWithin15Seconds(t *testing.T) {
	well := takes(20 * ms)
	for name, c := range map[string]struct {
		first, standby server
		roundTrip      time.Duration
		want           State
	}{
		"errors":                  {takes(Failed), well, 0, Failing},
		"only static files work":  {failsIf(func(s *Sample) bool { return s.Kind != 1 }), well, 0, Failing},
		"ten times slower":        {takes(200 * ms), well, 0, Slow},
		"a distant standby":       {takes(200 * ms), takes(130 * ms), 110 * ms, Slow},
		"too distant to help":     {takes(200 * ms), takes(220 * ms), 200 * ms, Suspect},
		"four times slower":       {takes(80 * ms), well, 0, Healthy},
		"all are slow":            {takes(time.Second), takes(time.Second), 0, Suspect},
		"all fail":                {takes(Failed), takes(Failed), 0, Suspect},
		"one page":                {failsIf(func(s *Sample) bool { return s.Page == 0 }), well, 0, Healthy},
		"a busy crawler":          {failsIf(func(s *Sample) bool { s.User = max(s.User, 7); return s.User == 7 }), well, 0, Healthy},
		"a user who is only here": {failsIf(func(s *Sample) bool { s.User = 99; return true }), well, 0, Suspect},
		"kinds that only it has":  {func(s *Sample) { s.Kind, s.Took = 9, 5*time.Second }, well, 0, Suspect},
		"a kind that has split":   {func(s *Sample) { s.Kind, s.Parent, s.Took = 9, 1, 200*ms }, well, 0, Suspect},
	} {
		p := pair{standby: Backend{RoundTrip: c.roundTrip}}
		p.play(10, well, well)
		if got, _ := p.play(15, c.first, c.standby); got != c.want {
			t.Errorf("%s: state %d, want %d", name, got, c.want)
		}
	}
}

func TestSlowSiteIsComparedOnce(t *testing.T) {
	var p pair
	if _, moved := p.play(300, takes(2*time.Second), takes(2*time.Second)); moved == 0 || moved > 10 {
		t.Errorf("%d requests were diverted", moved)
	}
}

func TestEjectionLastsUntilRecovery(t *testing.T) {
	var p pair
	p.play(15, takes(time.Second), takes(20*ms))
	if _, moved := p.play(200, takes(time.Second), takes(20*ms)); moved < 1900 || moved == 2000 {
		t.Errorf("%d of 2000 requests moved", moved)
	}
	if p.first.State(p.now.Add(memory)) != Healthy {
		t.Error("the ejection would outlast an idle period")
	}
	if p.play(8, takes(20*ms), takes(20*ms)); p.first.State(p.now) != Healthy {
		t.Error("the backend did not return")
	}
}

func BenchmarkHealthyRequest(b *testing.B) {
	var p pair
	for i := uint64(0); b.Loop(); i++ {
		p.now = p.now.Add(ms)
		p.Record(&p.first, Sample{User: i, Kind: 1, Took: ms, Ended: p.now}, func() []*Backend { return nil })
	}
}

func TestColdStartDoesNotHideASlowdown(t *testing.T) {
	var p pair
	p.play(2, takes(300*ms), takes(40*ms))
	p.play(8, takes(40*ms), takes(40*ms))
	if got, _ := p.play(15, takes(400*ms), takes(40*ms)); got != Slow {
		t.Errorf("state %d, want %d", got, Slow)
	}
}
