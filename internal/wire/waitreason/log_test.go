package waitreason

import (
	"testing"
	"time"
)

func second(n int) time.Time { return time.Unix(int64(1e9+n), 0) }

func TestSinceFindsTheLongestReason(t *testing.T) {
	type changes map[int]Reason
	for name, c := range map[string]struct {
		target, queue changes
		since         int
		want          Reason
	}{
		"nothing recorded":          {nil, nil, 0, None},
		"not the last reason":       {changes{0: Paused, 27: Rate}, nil, 0, Paused},
		"only the job's own wait":   {changes{0: Paused, 27: Rate}, nil, 26, Rate},
		"spans add up":              {changes{0: Rate, 9: Cost, 21: Rate}, nil, 0, Rate},
		"the queue's limit binds":   {changes{0: Concurrency}, changes{2: UserTPM}, 0, UserTPM},
		"a pause overrides a limit": {changes{2: Paused}, changes{0: UserTPM}, 0, Paused},
		"the queue's limit ended":   {changes{0: Concurrency}, changes{0: Quota, 3: None}, 0, Concurrency},
		"waited at another node":    {changes{29: Rate}, nil, 0, None},
	} {
		logOf := func(all changes) (l Log) {
			for at := range 30 {
				if r, ok := all[at]; ok {
					l.Record(r, second(at))
				}
			}
			return l
		}
		if got := Since(logOf(c.target), logOf(c.queue), second(c.since), second(30)); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestAFullLogExplainsLongAndShortWaits(t *testing.T) {
	var l Log
	l.Record(Paused, second(-20_000))
	for at := 0; at < 10_000; at += 10 {
		l.Record(Rate, second(at))
		l.Record(Concurrency, second(at+2))
	}
	l.Record(Quota, second(10_000))
	for since, want := range map[int]Reason{-20_000: Paused, 0: Concurrency, 9_999: Quota} {
		if got := Since(l, Log{}, second(since), second(10_003)); got != want {
			t.Errorf("since %d: got %q, want %q", since, got, want)
		}
	}
	if n := len(l.all()); n > maxSpans {
		t.Errorf("the log has %d spans", n)
	}
}
