package healthcheck

import (
	"slices"
	"testing"
	"time"
)

func TestVerdicts(t *testing.T) {
	for name, c := range map[string]struct {
		results      []Result
		answersCalls bool
		want         Verdict
	}{
		"single failures":        {[]Result{Failed, Passed, Unreachable}, false, NoFault},
		"two failures":           {[]Result{Unreachable, Failed}, true, Failing},
		"lasting errors":         {slices.Repeat([]Result{Failed}, 9), false, Failing},
		"vanished":               {slices.Repeat([]Result{Unreachable}, 6), false, Silent},
		"hung":                   {[]Result{Passed, TimedOut}, false, Silent},
		"slow":                   {[]Result{TimedOut, TimedOut}, true, NoFault},
		"the node's own failure": {slices.Repeat([]Result{Inconclusive}, 9), false, NoFault},
	} {
		var s State
		var got Verdict
		now := time.Unix(1000, 0)
		for _, result := range c.results {
			s.Start(now)
			if c.answersCalls {
				s.Answered(now)
			}
			if result == TimedOut {
				now = now.Add(Timeout)
			}
			got = s.End(result, now)
			now = now.Add(interval)
		}
		if got != c.want {
			t.Errorf("%s: got %d, want %d", name, got, c.want)
		}
	}
}

func TestWaitingCallCausesACheckOnlyAtAQuietBackend(t *testing.T) {
	var s State
	sent := time.Unix(1000, 0)
	if s.DueFor(sent, sent.Add(quietTime-1)) || !s.DueFor(sent, sent.Add(quietTime)) {
		t.Error("the check is not due after exactly quietTime")
	}
	s.Answered(sent.Add(time.Second))
	if s.DueFor(sent, sent.Add(quietTime)) {
		t.Error("a check is due although the backend has answered another call")
	}
}
