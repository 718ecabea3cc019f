package promptcache

import (
	"slices"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/provider/llm"
	"github.com/aquifer-fleet/aquifer/internal/provider/modelapi"
	"github.com/aquifer-fleet/aquifer/node/job"
)

var epoch = time.Unix(1e9, 0)

// fleet is a Scheduler with its servers and a clock.
type fleet struct {
	Scheduler
	candidates []Candidate
	now        time.Time
}

func newFleet(servers int) *fleet {
	f := &fleet{now: epoch}
	for range servers {
		f.candidates = append(f.candidates, Candidate{Backend: new(Backend), Ready: true, Server: true})
	}
	return f
}

// chat returns a turn of a conversation that shares nothing with any other.
func chat(conversation, tokens, messages int) *Call {
	c := &Call{Prompt: llm.Prompt{Tokens: tokens, Messages: messages}, ClientWaits: true}
	for i := range tokens / llm.BlockTokens {
		c.Prompt.Blocks = append(c.Prompt.Blocks, uint64(conversation<<20+i))
	}
	return c
}

// question returns a call whose prompt is a shared document and a short question.
func question(tokens int) *Call { return chat(0, tokens, 2) }

func (f *fleet) arrive(c *Call) *Call {
	if c.Arrived.IsZero() {
		c.Arrived = f.now
		if c.ClientWaits {
			c.AllowHolds(5*time.Minute, 0, f.now.Add(5*time.Minute))
		}
	}
	return c
}

func (f *fleet) choose(c *Call) Choice { return f.Choose(f.arrive(c), f.candidates, f.now) }

func (f *fleet) start(c *Call, server int) *Use {
	return f.Start(f.arrive(c), f.candidates[server].Backend, f.now)
}

func (f *fleet) serve(c *Call, server int) { f.start(c, server).Done(Result{Served: true}, f.now) }

func (f *fleet) pass(d time.Duration) { f.now = f.now.Add(d) }

func TestConversationReturnsToItsServer(t *testing.T) {
	f := newFleet(3)
	f.serve(chat(1, 20_000, 1), 2)
	f.start(chat(2, 20_000, 1), 2).FirstToken(f.now)
	if got := f.choose(chat(1, 21_000, 3)); got.Index != 2 {
		t.Errorf("the next turn got %+v", got)
	}
	other := chat(1, 21_000, 3)
	if other.Model = "other"; f.choose(other).Index == 2 {
		t.Error("a call for another model went to the busy server")
	}
}

func TestPromptOfABusySlotIsNotShared(t *testing.T) {
	for exclusive, want := range map[bool]int{false: 0, true: 1} {
		f := newFleet(2)
		f.candidates[0].Backend.Exclusive = exclusive
		f.start(question(20_000), 0).FirstToken(f.now)
		if got := f.choose(question(20_000)); got.Index != want {
			t.Errorf("exclusive %t: got %+v", exclusive, got)
		}
	}
}

func TestRejectedPromptIsNotCached(t *testing.T) {
	f := newFleet(2)
	f.serve(chat(1, 10_000, 1), 1)
	f.start(chat(1, 20_000, 3), 0).Done(Result{}, f.now)
	if got := f.choose(chat(1, 20_000, 3)); got.Index != 1 {
		t.Errorf("the retry got %+v", got)
	}
}

// agent returns a turn of a conversation that follows a system prompt of 20,480 tokens.
func agent(conversation, turn int) *Call {
	c := chat(1+conversation, 1024*(1+turn), 2+turn)
	c.Prompt.Blocks, c.Prompt.Tokens = append(question(20_480).Prompt.Blocks, c.Prompt.Blocks...), 20_480+c.Prompt.Tokens
	return c
}

func TestSharedPromptSpreads(t *testing.T) {
	for _, server := range []bool{true, false} {
		f := newFleet(4)
		for i := range f.candidates {
			f.candidates[i].Server = server
		}
		calls, uses := make([]int, 4), make([]*Use, 8)
		for step := range 8 * 12 {
			conversation := step % 8
			uses[conversation].Done(Result{Served: true, Output: 100}, f.now)
			c := agent(conversation, step/8)
			i := max(f.choose(c).Index, 0)
			uses[conversation] = f.start(c, i)
			uses[conversation].FirstToken(f.now)
			calls[i]++
		}
		if slices.Max(calls) > 40 || slices.Min(calls) < 10 {
			t.Errorf("server %t: the backends got %v", server, calls)
		}
	}
}

func TestConversationLeavesAnAPIKeyThatStaysShort(t *testing.T) {
	f := newFleet(2)
	f.candidates[0].Server, f.candidates[1].Server = false, false
	f.serve(chat(1, 10_240, 1), 0)
	f.candidates[0].Ready, f.candidates[0].QuotaIn = false, 6*time.Second
	waits := 0
	for turn := 2; turn < 10; turn++ {
		c := chat(1, 10_240, turn)
		if f.choose(c).Hold == 0 {
			break
		}
		waits++
		f.pass(6 * time.Second)
		c.Release(f.now)
		f.serve(c, 0)
	}
	if waits != 3 {
		t.Errorf("%d turns waited for 6 s, with a patience of 20 s", waits)
	}
}

func TestShortCallAvoidsALongPrompt(t *testing.T) {
	f := newFleet(2)
	if got := f.choose(chat(1, 100, 1)); got.Index != -1 {
		t.Errorf("without long prompts, got %+v", got)
	}
	f.start(chat(2, 50_000, 1), 0)
	f.start(chat(3, 100, 1), 1)
	f.start(chat(4, 100, 1), 1)
	if got := f.choose(chat(1, 100, 1)); got.Index != 1 {
		t.Errorf("got %+v", got)
	}
}

func TestWaitForTheBackendThatHasThePrompt(t *testing.T) {
	for _, c := range []struct {
		name    string
		server  bool
		next    *Call
		quotaIn time.Duration
		want    time.Duration
	}{
		{"long conversation", false, chat(0, 11_000, 4), 3 * time.Second, 3 * time.Second},
		{"quota returns too late", false, chat(0, 11_000, 4), 11 * time.Second, 0},
		{"shared prefix", false, question(10_240), time.Second, 0},
		{"short prefix", false, chat(0, 2000, 4), time.Second, 0},
		{"no slot", true, chat(0, 11_000, 4), 0, 10_240 * time.Millisecond},
	} {
		f := newFleet(2)
		f.serve(question(10_240), 0)
		f.candidates[0] = Candidate{Backend: f.candidates[0].Backend, Server: c.server, QuotaIn: c.quotaIn}
		if got := f.choose(c.next); got.Hold != c.want || (got.Index == 1) != (c.want == 0) && got.Index != -1 {
			t.Errorf("%s: got %+v, want a hold of %v", c.name, got, c.want)
		}
		f.pass(11 * time.Second)
		if got := f.choose(c.next); got.Hold != 0 {
			t.Errorf("%s: got %+v after the patience", c.name, got)
		}
	}
}

func TestLongPromptYieldsOnlyAtASerialServer(t *testing.T) {
	const tokens, own = 10_240, 1024 * time.Millisecond
	for _, serial := range []bool{true, false} {
		f := newFleet(1)
		for round := range 8 {
			first, second := f.start(chat(2*round, tokens, 1), 0), f.start(chat(2*round+1, tokens, 1), 0)
			f.pass(own)
			first.FirstToken(f.now)
			if serial {
				f.pass(own)
			}
			second.FirstToken(f.now)
			first.Done(Result{Served: true}, f.now)
			second.Done(Result{Served: true}, f.now)
		}
		f.start(chat(20, tokens, 1), 0)
		long, short := f.choose(chat(21, tokens, 1)), f.choose(chat(22, 3000, 1))
		if long.Hold > 0 != serial || long.Hold > own || short.Hold > 0 {
			t.Errorf("serial %t: a long prompt got %+v, and a short one %+v", serial, long, short)
		}
	}
}

// pressured returns a server with a cache of 100,000 tokens, two conversations that pause for a second, and a third in flight.
func pressured(edit func(*Call)) *fleet {
	f := newFleet(1)
	f.candidates[0].Backend.SetReport(modelapi.Cache{Tokens: 100_000})
	f.start(chat(8, 2000, 1), 0).Done(Result{Served: true, Prompt: 2000, HasCached: true}, f.now)
	for turn := range 3 {
		f.pass(time.Second)
		for conversation := range 3 {
			c := chat(conversation, 28_000, 1+turn)
			if edit(c); turn == 2 && conversation == 2 {
				f.start(c, 0)
			} else {
				f.serve(c, 0)
			}
		}
	}
	return f
}

func TestLargePromptWaitsForRoom(t *testing.T) {
	same := func(*Call) {}
	for _, c := range []struct {
		name         string
		others, edit func(*Call)
		held         bool
	}{
		{"new prompt", same, same, true},
		{"short prompt", same, func(c *Call) { *c = *chat(9, 2000, 1) }, false},
		{"next turn", same, func(c *Call) { *c = *chat(0, 34_000, 5) }, false},
		{"higher priority", same, func(c *Call) { c.Priority = job.PriorityHigh }, false},
		{"lower priority", same, func(c *Call) { c.Priority = job.PriorityLow }, true},
		{"no client", same, func(c *Call) { c.ClientWaits = false }, false},
		{"behind a batch", func(c *Call) { c.ClientWaits = c.Prompt.Messages < 3 }, same, false},
		{"no conversations", func(c *Call) { c.Prompt.Messages = 1 }, same, false},
		{"another user", same, func(c *Call) { c.User = "light" }, false},
	} {
		f, call := pressured(c.others), chat(9, 20_000, 1)
		f.choose(chat(1, 29_000, 5))
		c.edit(call)
		if got := f.choose(call); got.Hold > 0 != c.held || call.Held() != c.held {
			t.Errorf("%s: got %+v", c.name, got)
		}
	}
}

func TestHoldEnds(t *testing.T) {
	f, c := pressured(func(*Call) {}), chat(9, 20_000, 1)
	if f.choose(c).Hold == 0 {
		t.Fatal("the call was not held")
	}
	f.pass(4 * time.Second) // the idle conversations have not returned
	if got := f.choose(c); got.Index != 0 || c.HeldFor(f.now) != 4*time.Second {
		t.Errorf("got %+v after a hold of %v", got, c.HeldFor(f.now))
	}
}
