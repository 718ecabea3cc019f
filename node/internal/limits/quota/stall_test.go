package quota

import (
	"testing"
	"time"
)

// attempt sends a call at the given second, which ends at once as e says. It returns what Observe reports for the end.
func attempt(s *State, second float64, e Event) (resumed bool) {
	now := at(second)
	s.Observe(Event{Kind: Sent}, now)
	e.SentAt, e.RetryAt = now, now.Add(time.Second)
	return s.Observe(e, now)
}

func TestPatienceDependsOnTheEvidenceOfARateLimit(t *testing.T) {
	aboutRate := Event{Kind: Rejected, AboutRate: true}
	acceptedAt := func(second float64) func(*State) {
		return func(s *State) { attempt(s, second, Event{Kind: Accepted}) }
	}
	for _, tt := range []struct {
		name      string
		before    func(*State)
		rejection Event
		stallsAt  float64
	}{
		{"no connection", nil, Event{Kind: Rejected}, 6},
		{"a message about a rate alone", nil, aboutRate, 6},
		{"headers alone", nil, Event{Kind: Rejected, HasLimits: true}, 6},
		{"a message and headers", nil, Event{Kind: Rejected, AboutRate: true, HasLimits: true}, 70},
		{"a message on a key that has just worked", acceptedAt(-69), aboutRate, 70},
		{"a message on a key that worked long ago", acceptedAt(-71), aboutRate, 6},
		{"another message on a key that has just worked", acceptedAt(-1), Event{Kind: Rejected}, 6},
		{"a message while another call is in flight", func(s *State) { s.Observe(Event{Kind: Sent}, at(-1)) }, aboutRate, 70},
	} {
		t.Run(tt.name, func(t *testing.T) {
			var s State
			if tt.before != nil {
				tt.before(&s)
			}
			for second := 0.0; second <= tt.stallsAt; second++ {
				resumed := attempt(&s, second, tt.rejection)
				if want := second == tt.stallsAt; s.Prospect().Stalled != want || resumed != want {
					t.Fatalf("after %v s: %+v, resumed: %t", second, s.Prospect(), resumed)
				}
			}
		})
	}
}

func TestWhatEndsAStall(t *testing.T) {
	for _, tt := range []struct {
		name    string
		second  float64
		event   Event
		stalled bool
	}{
		{"a response", 8, Event{Kind: Accepted, SentAt: at(7)}, false},
		{"the start of a stream", 8, Event{Kind: Streaming, SentAt: at(7)}, false},
		{"a response to a call from before the rejections", 8, Event{Kind: Accepted, SentAt: at(-1)}, true},
		{"a timeout", 8, Event{Kind: Ended, SentAt: at(7)}, true},
		{"a further rejection", 77, Event{Kind: Rejected, SentAt: at(77)}, true},
		{"a rejection after a long silence", 78, Event{Kind: Rejected, SentAt: at(78)}, false},
	} {
		var s State
		attempt(&s, 0, Event{Kind: Rejected})
		attempt(&s, 6, Event{Kind: Rejected})
		s.Observe(Event{Kind: Sent}, tt.event.SentAt)
		s.Observe(tt.event, at(tt.second))
		if got := s.Prospect().Stalled; got != tt.stalled {
			t.Errorf("%s: stalled is %t", tt.name, got)
		}
	}
}

func TestStalledOwnerEndsItsOwnPause(t *testing.T) {
	var s State
	reject(&s, tripRun, 429, stated(time.Minute))
	attempt(&s, 0, Event{Kind: Rejected})
	attempt(&s, 5, Event{Kind: Rejected})
	if wait := s.Wait(call(1000), Ramp{}, at(5)); wait != 55*time.Second {
		t.Errorf("before the stall, a call waits %v", wait)
	}
	attempt(&s, 6, Event{Kind: Rejected})
	if wait := s.Wait(call(1000), Ramp{}, at(6)); wait != 0 {
		t.Errorf("after the stall, a call waits %v", wait)
	}
}
