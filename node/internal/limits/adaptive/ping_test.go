package adaptive_test

import (
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/adaptive"
)

// polled is a backend whose plain calls never end. Up to 200 of them start as soon as the limit allows.
type polled struct {
	adaptive.Limits
	now  time.Time
	call adaptive.Call
}

// newPolled returns a backend whose ping has taken a millisecond without load.
func newPolled() *polled {
	b := &polled{now: time.Unix(1, 0)}
	b.Plain.Start(b.call, b.now)
	b.Plain.NextPing(b.now)
	b.Plain.Pinged(adaptive.PingResult{Took: time.Millisecond}, b.now)
	return b
}

func (b *polled) run(d time.Duration, each adaptive.PingResult) {
	for end := b.now.Add(d); b.now.Before(end); {
		for b.Plain.InFlight() < min(b.Slots(), 200) {
			b.Plain.Start(b.call, b.now)
		}
		ping, due := b.Plain.NextPing(b.now)
		if !due {
			return
		}
		var result adaptive.PingResult
		if ping.Send {
			result = each
		}
		b.now = b.now.Add(ping.Delay + result.Took)
		b.Plain.Pinged(result, b.now)
	}
}

func TestCallsThatNeverEndAreHeldOnlyAtABusyBackend(t *testing.T) {
	const late = 100 * time.Millisecond
	for name, c := range map[string]struct {
		ping  adaptive.PingResult
		after time.Duration
		held  bool
	}{
		"prompt":                  {adaptive.PingResult{Took: time.Millisecond}, 200 * time.Millisecond, false},
		"late":                    {adaptive.PingResult{Took: late}, 5 * time.Second, true},
		"no free worker":          {adaptive.PingResult{Took: adaptive.PingTimeout}, time.Hour, true},
		"the node lacks CPU time": {adaptive.PingResult{Took: late, Lag: late}, 7 * time.Second, false},
		"the page has got slower": {adaptive.PingResult{Took: late}, 20 * time.Second, false},
		"failing":                 {adaptive.PingResult{}, 5 * time.Second, false},
		"rate limit":              {adaptive.PingResult{RateLimited: true}, 6 * time.Second, false},
	} {
		b := newPolled()
		b.run(c.after, c.ping)
		if n := b.Plain.InFlight(); c.held && n > adaptive.Initial+1 || !c.held && n < 200 {
			t.Errorf("%s: %d calls are in flight", name, n)
		}
	}
}

func TestModelCallsKeepTheirLimitBesidePlainCalls(t *testing.T) {
	b, models := newPolled(), 0
	b.run(time.Second, adaptive.PingResult{Took: time.Millisecond})
	for ; b.Plain.InFlight()+models < b.Slots(); models++ {
		b.Start(b.now)
	}
	if models != adaptive.Initial {
		t.Errorf("%d model calls have started", models)
	}
}

func TestBurstOfClonesIsHeldAlthoughPingsArePrompt(t *testing.T) {
	b := newPolled()
	b.call.Computes = true
	b.run(30*time.Second, adaptive.PingResult{Took: time.Millisecond})
	if got := b.Plain.InFlight(); got > 6 { // four clones, the first call and the spare slot
		t.Errorf("%d calls are in flight", got)
	}
}

func TestBackendWithoutPingsIsLimitedByTheSearch(t *testing.T) {
	b := newPolled()
	b.run(4*time.Second, adaptive.PingResult{Ineligible: true})
	if n := b.Plain.InFlight(); !b.Plain.Searching() || n > adaptive.Initial+2 { // the spare slot is reused after 2 s
		t.Errorf("%d calls are in flight before any has ended; searching: %v", n, b.Plain.Searching())
	}
}

// serveSeconds keeps up to 20 calls of a second in flight, with a ping every half second. It returns how many started in the last second.
func (b *polled) serveSeconds(seconds int, outcome adaptive.Outcome, pingTime time.Duration) int {
	var halves [2][]adaptive.Ticket
	for i := range 2 * seconds {
		half := &halves[i%2]
		for _, ticket := range *half {
			b.Done(ticket, adaptive.Sample{Outcome: outcome}, b.now)
		}
		*half = nil
		for len(*half) < 10 && b.Plain.InFlight() < b.Slots()-1 { // leaves the spare slot
			*half = append(*half, b.Plain.Start(b.call, b.now))
		}
		ping, due := b.Plain.NextPing(b.now)
		b.now = b.now.Add(time.Second / 2)
		if due && ping.Send {
			b.Plain.Pinged(adaptive.PingResult{Took: pingTime}, b.now)
		} else if due {
			b.Plain.Pinged(adaptive.PingResult{}, b.now)
		}
	}
	last := append(halves[0], halves[1]...)
	for _, ticket := range last {
		b.Done(ticket, adaptive.Sample{Outcome: outcome}, b.now)
	}
	return len(last)
}

func TestLimitReturnsAfterAnOutageAndBesideASlowProbedPage(t *testing.T) {
	b := newPolled()
	b.serveSeconds(10, adaptive.Served, time.Millisecond)
	b.serveSeconds(3, adaptive.Overloaded, 0)
	if got := b.serveSeconds(4, adaptive.Served, time.Millisecond); got != 20 {
		t.Errorf("%d of 20 calls a second start after an outage", got)
	}
	if got := b.serveSeconds(8, adaptive.Served, 150*time.Millisecond); got != 20 {
		t.Errorf("%d of 20 calls a second start while only the probed page is slow", got)
	}
}
