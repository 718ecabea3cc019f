package promptcache

import (
	"testing"
	"time"
)

// fullServer returns a server whose cache is filled by calls that never end.
func fullServer() *fleet {
	f := pressured(func(*Call) {})
	f.start(chat(0, 28_000, 5), 0)
	f.start(chat(1, 28_000, 5), 0)
	return f
}

// newPrompts returns calls that each take 2 s to compute.
func newPrompts(n int) (calls []*Call) {
	for i := range n {
		calls = append(calls, chat(100+i, 20_000, 1))
	}
	return calls
}

// waitOf returns how long a call is held while others wait too.
func (f *fleet) waitOf(c *Call, others []*Call) time.Duration {
	for {
		for _, other := range others {
			f.choose(other)
		}
		hold := f.choose(c).Hold
		if hold == 0 {
			return c.HeldFor(f.now)
		}
		f.pass(hold)
	}
}

func TestBoundGrowsWithTheQueue(t *testing.T) {
	const s = time.Second
	for name, c := range map[string]struct {
		others                         int
		maxWait, timeout, queued, want time.Duration
		maySpill                       bool
	}{
		"alone":                   {maxWait: time.Hour, want: 60 * s},
		"alone, a short max_wait": {maxWait: 100 * s, want: 20 * s},
		"10 s of other prompts":   {others: 5, maxWait: 300 * s, want: 120 * s},
		"a long queue":            {others: 50, maxWait: 300 * s, want: 240 * s},
		"after a wait for a slot": {others: 50, maxWait: 300 * s, queued: 200 * s, want: 40 * s},
		"the client's timeout":    {others: 50, maxWait: 300 * s, timeout: 30 * s, want: 15 * s},
		"a backend to spill to":   {others: 50, maxWait: 300 * s, maySpill: true, want: 60 * s},
	} {
		f, call := fullServer(), chat(9, 20_000, 1)
		call.Arrived, call.MaySpill = f.now.Add(-c.queued), c.maySpill
		call.AllowHolds(c.maxWait, c.timeout, call.Arrived.Add(c.maxWait))
		if got := f.waitOf(call, newPrompts(c.others)); got != c.want {
			t.Errorf("%s: the call was held for %v, want %v", name, got, c.want)
		}
	}
}

func TestCancelledCallsDoNotRaiseTheBound(t *testing.T) {
	f := fullServer()
	for _, c := range newPrompts(50) {
		f.choose(c)
	}
	f.pass(2 * time.Second)
	if got := f.waitOf(chat(9, 20_000, 1), nil); got != time.Minute {
		t.Errorf("the call was held for %v", got)
	}
}

func TestProtectionShrinksBeforeTheBound(t *testing.T) {
	f, old := pressured(func(*Call) {}), chat(9, 20_000, 1)
	for turn := 5; f.choose(old).Hold > 0; turn++ {
		f.serve(chat(0, 28_000, turn), 0)
		f.serve(chat(1, 28_000, turn), 0)
		f.pass(time.Second)
	}
	if held := old.HeldFor(f.now); held < 40*time.Second || held > 55*time.Second {
		t.Errorf("the call was held for %v of its minute", held)
	}
	if got := f.choose(chat(10, 20_000, 1)); got.Hold == 0 {
		t.Errorf("a later call got %+v", got)
	}
}

func TestConversationLeavesACacheThatIsOutgrown(t *testing.T) {
	f := pressured(func(*Call) {})
	f.serve(chat(1, 48_000, 5), 0) // evicts the end of conversation 0
	if got := f.choose(chat(0, 29_000, 5)); got.Hold == 0 {
		t.Errorf("the oldest conversation got %+v", got)
	}
	if got := f.choose(chat(1, 49_000, 7)); got.Hold > 0 {
		t.Errorf("the latest conversation got %+v", got)
	}
}
