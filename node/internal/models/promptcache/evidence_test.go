package promptcache

import (
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/provider/modelapi"
)

func TestTwoMissesSetNoSize(t *testing.T) {
	for _, reported := range []int{0, 1_900_000} {
		var s sizeEstimate
		s.observe(30_000, true)
		s.observe(45_000, false)
		s.observe(50_000, false)
		if size, useless := s.estimate(reported); size != reported || useless {
			t.Errorf("reported %d: size %d, useless %t", reported, size, useless)
		}
	}
}

func TestMissesDoNotShrinkTheCacheBehindARouter(t *testing.T) {
	for _, routed := range []bool{true, false} {
		var m model
		for range 10 {
			m.evidence.observe(100_000, true)
			m.evidence.observe(200_000, false)
		}
		m.resize(modelapi.Cache{Tokens: 320_000, Routed: routed})
		if kept := m.estimate == 320_000; kept != routed {
			t.Errorf("routed %t: the estimate is %d", routed, m.estimate)
		}
	}
}

// Holds keep every call within the size that the node assumes, so only a trial can show a larger one.
func TestSizeIsTestedAgain(t *testing.T) {
	const small, large = 40_000, 400_000
	f := newFleet(1)
	for i := range 50 {
		f.serve(chat(i, 10_240, 1), 0)
	}
	b := f.candidates[0].Backend
	m := b.modelFor("", epoch)
	try := func(depth, size int) (hit bool) {
		u := Use{backend: b, model: m, test: test{tokens: 10_000, depth: depth}}
		u.observe(depth <= size)
		return depth <= size
	}
	for range 6 {
		try(small-1000, small)
		try(small+5000, small)
	}
	misses := 0
	for range 1000 {
		if !try(m.size*9/10, small) {
			misses++
		}
	}
	if misses == 0 || misses > 20 || m.size < small*9/10 || m.size > small*3/2 {
		t.Fatalf("a correct size became %d, and its trials cost %d misses in 1,000 calls", m.size, misses)
	}
	for calls := 0; m.size > 0 && m.size < large; calls++ {
		if try(m.size*9/10, large); calls == 500 {
			t.Fatalf("the size is still %d", m.size)
		}
	}
}

// stream serves a call that reports no usage.
func (f *fleet) stream(c *Call, firstToken time.Duration) {
	u := f.start(c, 0)
	f.pass(firstToken)
	u.FirstToken(f.now)
	u.Done(Result{Served: true}, f.now)
}

// The fixed time of a call equals that of 5,000 tokens.
func TestFixedTimeIsNoMiss(t *testing.T) {
	const fixed, perToken = 100 * time.Millisecond, 20 * time.Microsecond
	f := newFleet(1)
	for i := range minSamples {
		f.stream(chat(i, 100_000, 1), fixed+100_000*perToken)
	}
	f.stream(chat(100, 10_240, 1), fixed+10_240*perToken)
	for turn := range 20 {
		f.stream(chat(100, 10_240, 2+turn), fixed)
	}
	if m := f.candidates[0].Backend.models[""]; m.useless || m.size > 0 {
		t.Errorf("size %d, useless %t", m.size, m.useless)
	}
}

func TestBurstShowsTheSpeed(t *testing.T) {
	f := newFleet(1)
	var burst []*Use
	for i := range 8 {
		burst = append(burst, f.start(chat(i, 10_000, 1), 0))
	}
	for _, u := range burst {
		f.pass(time.Second)
		u.FirstToken(f.now)
	}
	if got := burst[0].model.prefill.of(10_000); got != time.Second {
		t.Errorf("a prompt takes %s, want 1s", got)
	}
}

func TestHitRateNeedsEvidence(t *testing.T) {
	for reported, want := range map[int]float64{0: 0.75, 20_000: 0, 200_000: 0.75} {
		f := newFleet(1)
		b := f.candidates[0].Backend
		b.SetReport(modelapi.Cache{Tokens: reported})
		for i := range 32 {
			f.serve(chat(i%8, 10_240, 1+i/8), 0)
		}
		if v := b.View(); v.HasHitRate() != (reported > 0) || v.Cached/v.Prompt != want {
			t.Errorf("reported %d: %+v", reported, v)
		}
	}
}
