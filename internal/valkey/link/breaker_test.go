package link

import (
	"errors"
	"log/slog"
	"testing"
	"time"
)

// The test replays calls that time out after 250 ms, on a fake clock.
func TestBreakerCountsSequentialFailures(t *testing.T) {
	const patience = 250 * time.Millisecond
	start := time.Now()
	at := func(ms int) time.Time { return start.Add(time.Duration(ms) * time.Millisecond) }
	silence := errors.New("no answer")
	for name, tt := range map[string]struct {
		began []int // start times of the failed calls, in ms
		heard bool  // whether one of them got a late reply
		at    int   // start time of the next call
		want  error
	}{
		"one pause that twelve calls met": {[]int{0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11}, false, 262, nil},
		"and those after the first":       {[]int{0, 100, 200, 249, 250, 300, 400}, false, 651, nil},
		"three one after the other":       {[]int{0, 250, 500}, false, 751, ErrDown},
		"and many beside them":            {[]int{0, 0, 0, 250, 250, 250, 500, 500, 500}, false, 751, ErrDown},
		"a while later":                   {[]int{0, 250, 500}, false, 851, nil},
		"it has answered, too late":       {[]int{0, 250, 500}, true, 751, nil},
	} {
		t.Run(name, func(t *testing.T) {
			h := breaker{log: slog.New(slog.DiscardHandler)}
			for _, began := range tt.began {
				h.record(at(began), at(began).Add(patience), silence)
			}
			if tt.heard {
				h.markResponsive()
			}
			if got := h.allow(at(tt.at)); !errors.Is(got, tt.want) {
				t.Errorf("got %v, want %v", got, tt.want)
			}
		})
	}
}

// While the breaker is open, only one probe is allowed. A successful probe closes the breaker.
func TestBreakerAllowsOneProbe(t *testing.T) {
	h := breaker{log: slog.New(slog.DiscardHandler)}
	now := time.Now()
	for range failureThreshold {
		h.record(now, now, errors.New("no answer"))
	}
	now = now.Add(probeInterval)
	if h.allow(now) != nil || h.allow(now) == nil {
		t.Error("want exactly one probe to be allowed")
	}
	h.record(now.Add(-2*probeInterval), now, errors.New("no answer")) // a call that started before the breaker opened
	if h.allow(now.Add(time.Hour)) == nil {
		t.Error("a second probe was allowed during the first")
	}
	h.record(now, now, nil)
	for range 2 {
		if err := h.allow(now); err != nil {
			t.Error(err)
		}
	}
}
