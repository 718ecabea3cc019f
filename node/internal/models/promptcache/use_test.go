package promptcache

import (
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/provider/modelapi"
)

func TestSizeEstimate(t *testing.T) {
	for _, c := range []struct {
		name         string
		reported     int
		hits, misses []int // depths in thousands of tokens, each observed four times
		min, max     int
		useless      bool
	}{
		{name: "no evidence"},
		{name: "only hits", hits: []int{10, 500}},
		{name: "reported", reported: 400_000, hits: []int{100, 300}, misses: []int{600}, min: 400_000, max: 400_000},
		{name: "learned", hits: []int{100, 360}, misses: []int{440, 900}, min: 360_000, max: 440_000},
		{name: "a stray miss", hits: []int{20, 40, 80, 160, 360}, misses: []int{30, 440}, min: 360_000, max: 440_000},
		{name: "offloaded", reported: 8000, hits: []int{5, 20, 40, 80}, misses: []int{100}, min: 80_000, max: 100_000},
		{name: "other clients", reported: 400_000, hits: []int{50, 100}, misses: []int{120, 200}, min: 100_000, max: 120_000},
		{name: "denser tokens", reported: 400_000, hits: []int{100, 280}, misses: []int{320}, min: 280_000, max: 320_000},
		{name: "a router moves conversations", hits: []int{10, 300}, misses: []int{20, 40, 80, 160}},
		{name: "no cache", misses: []int{5, 50}, useless: true},
	} {
		var s sizeEstimate
		for range 4 {
			for _, depth := range c.hits {
				s.observe(1000*depth, true)
			}
			for _, depth := range c.misses {
				s.observe(1000*depth, false)
			}
		}
		if size, useless := s.estimate(c.reported); size < c.min || size > c.max || useless != c.useless {
			t.Errorf("%s: size %d, useless %t", c.name, size, useless)
		}
	}
}

// The server counts twice as many tokens as the estimate, and has room for five conversations.
func TestLearnsTheSizeFromCalls(t *testing.T) {
	const tokens, perToken = 10_240, 100 * time.Microsecond
	for _, reports := range []bool{true, false} {
		f := newFleet(1)
		for conversations := 1; conversations <= 8; conversations++ {
			for turn := range 4 {
				for i := range conversations {
					cached := 0
					if turn > 0 && conversations <= 5 {
						cached = tokens
					}
					u := f.start(chat(100*conversations+i, tokens, 1+turn), 0)
					f.pass(10*time.Millisecond + time.Duration(tokens-cached)*perToken)
					u.FirstToken(f.now)
					u.Done(Result{Served: true, Prompt: 2 * tokens, Cached: float64(2 * cached), HasCached: reports}, f.now)
				}
			}
		}
		if v := f.candidates[0].Backend.View(); v.Size < 2*4*tokens || v.Size > 2*6*tokens || v.Estimated == reports {
			t.Errorf("reports %t: %+v", reports, v)
		}
	}
}

func TestCacheReservesWhatConversationsGrow(t *testing.T) {
	for growth, want := range map[int]float64{0: 380_000, 256: 380_000, 1280: 364_160, 5120: 340_000} {
		f := newFleet(1)
		b := f.candidates[0].Backend
		b.SetReport(modelapi.Cache{Tokens: 400_000})
		for turn := range 3 {
			f.start(chat(1, 51_200+turn*growth, 1+turn), 0).Done(Result{Served: true}, f.now)
			if usable := b.models[""].usable(7); turn == 0 && usable != 340_000 || turn > 0 && usable != want {
				t.Errorf("after %d turns that add %d tokens, %.0f are usable", turn, growth, usable)
			}
		}
	}
}

func TestLeastLimit(t *testing.T) {
	for _, c := range []struct {
		name                                   string
		provider                               bool
		calls, tokens, byStreams, byOvertaking int
	}{
		{"a server with a few slots", false, 4, 10_000, 0, 0},
		{"short prompts", false, 20, 100, 25, 0},
		{"short prompts at a provider", true, 20, 100, 0, 0},
		{"a batching server", true, 20, 10_000, 25, 25},
	} {
		streams, documents := newFleet(1), newFleet(1)
		streams.candidates[0].Backend.MayBeProvider = c.provider
		var least int
		var last *Use
		for i := range c.calls {
			least = streams.start(chat(i, c.tokens, 1), 0).FirstToken(epoch)
			last = documents.start(chat(i, c.tokens, 1), 0)
		}
		if overtaking := last.Done(Result{Served: true}, epoch); least != c.byStreams || overtaking != c.byOvertaking {
			t.Errorf("%s: %d with streams and %d without, want %d and %d", c.name, least, overtaking, c.byStreams, c.byOvertaking)
		}
	}
}

// A server without counters reports the size of one of its replicas, or its true size.
func TestTimedHitsRaiseAReportedSize(t *testing.T) {
	for _, overflows := range []bool{true, false} {
		f := newFleet(1)
		b := f.candidates[0].Backend
		b.SetReport(modelapi.Cache{Tokens: 50_000})
		for _, conversations := range []int{3, 8} {
			for turn := range 4 {
				for i := range conversations {
					u := f.start(chat(100*conversations+i, 10_240, 1+turn), 0)
					if f.pass(time.Second); turn == 0 || overflows && conversations == 8 {
						f.pass(time.Second)
					}
					u.Done(Result{Served: true, Output: 50}, f.now)
				}
			}
		}
		if size := b.models[""].size; overflows && size != 50_000 || !overflows && size < 8*10_240 {
			t.Errorf("overflows %t: the index has a size of %d", overflows, size)
		}
	}
}
