package promptcache

import (
	"container/list"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/provider/llm"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/adaptive"
)

// Use is a call at a backend, from Scheduler.Start to Done. The methods of a nil Use do nothing.
type Use struct {
	call      *Call
	scheduler *Scheduler
	backend   *Backend
	model     *model
	entry     *entry        // nil if the prompt has no full block
	element   *list.Element // in Backend.inFlight; nil after Done
	startedAt time.Time

	tokens, missing int // of the prompt
	unseen          int // the part of missing that the backend has never had
	ahead           int // Backend.backlog at the start
	lost            int // the tested tokens, if they have missed
	cachedBlocks    int
	interactive     bool // a client waits for the response to a long prompt
	mayQueue        bool // the server may have had no slot for it
	continues       bool // match.continues
	streaming       bool
	test            test
}

// Start records that a call is sent to a backend. It returns nil if c is nil.
func (s *Scheduler) Start(c *Call, b *Backend, now time.Time) *Use {
	if c == nil {
		return nil
	}
	p, m := &c.Prompt, b.modelFor(c.Model, now)
	found := b.usable(m.match(p), p)
	u := &Use{
		call: c, scheduler: s, backend: b, model: m, startedAt: now,
		tokens: p.Tokens, missing: found.missing(p), unseen: max(p.Tokens-found.seen*llm.BlockTokens, 0), cachedBlocks: found.cached,
		continues: found.continues(p), interactive: c.ClientWaits && c.Long(), ahead: b.backlog,
		mayQueue: b.mostRunning < adaptive.MinBatch && b.inFlight.Len() >= max(b.mostRunning, 1),
	}
	u.test = m.testOf(found, u.continues, now)
	s.turns.observe(c, found)
	if c.Long() {
		b.report.wanted = true
	}
	if len(p.Blocks) > 0 {
		u.entry = &entry{blocks: p.Blocks, messages: p.Messages, user: c.User, rank: c.rank()}
		if u.continues {
			m.growth.add(float64(max(len(p.Blocks)-len(found.last.blocks), 0) * llm.BlockTokens))
			u.entry.waited = found.last.waitedWith(c.HeldFor(now) + c.rejectedFor)
		}
		m.start(u.entry)
		s.prefixes.add(p.Blocks, u.continues || c.continues)
	}
	if !c.Long() {
		b.shortTurns.add(p)
	}
	u.element = b.inFlight.PushBack(u)
	b.backlog += u.missing
	return u
}

// FirstToken records the first output of a stream. It returns the least concurrency limit that the backend should have, or 0.
func (u *Use) FirstToken(now time.Time) (leastLimit int) {
	if u == nil || u.streaming || u.element == nil {
		return 0
	}
	b := u.backend
	u.streaming = true
	b.streams++
	b.backlog -= u.missing
	u.learnFromFirstToken(now)
	b.firstTokenAt = now
	return u.limitFor(b.streams)
}

// limitFor returns the least concurrency limit of a backend that has shown that it runs n calls at once, or 0 to leave the limit to
// its search. That search takes rounds of responses, and with long prompts hits and misses change its throughputs more than the limit does.
func (u *Use) limitFor(n int) int {
	b := u.backend
	b.mostRunning = max(b.mostRunning, n)
	if b.mostRunning < adaptive.MinBatch || b.MayBeProvider && !u.interactive {
		return 0
	}
	return adaptive.WithSpare(max(n, adaptive.MinBatch))
}

// overtaken returns the number of earlier calls to the same model that are still in flight. A server starts calls in the order of
// their arrival, so those have run beside this one.
func (u *Use) overtaken() (n int) {
	for el := u.element.Prev(); el != nil; el = el.Prev() {
		if el.Value.(*Use).model == u.model {
			n++
		}
	}
	return n
}

// WorthWaiting reports whether a call that the backend's quota has rejected should wait the given time for it, and not move on.
func (u *Use) WorthWaiting(wait time.Duration, now time.Time) bool {
	if u == nil || !u.continues || u.model.useless || wait == 0 {
		return false
	}
	saving := (u.cachedBlocks - u.call.common.blocks) * llm.BlockTokens
	if saving <= shortPrompt || wait >= u.call.holdLeft(billedPatience(saving, u.entry.waited), now) {
		return false
	}
	u.call.passOver(now)
	u.call.rejectedFor += wait
	return true
}

// Result is the outcome of a call.
type Result struct {
	// Served is set if the backend has completed the call.
	Served bool
	// Prompt and Output are the tokens that the response reports, or 0. Prompt includes the cached tokens.
	Prompt, Output float64
	// Cached is valid if HasCached is set.
	Cached    float64
	HasCached bool
}

// Done records the end of a call, and returns what FirstToken does. Only the first call has an effect.
func (u *Use) Done(r Result, now time.Time) (leastLimit int) {
	if u == nil || u.element == nil {
		return 0
	}
	b, computed := u.backend, r.Served || u.streaming
	if u.streaming {
		b.streams--
	} else {
		b.backlog -= u.missing
		if r.Served && u.interactive {
			leastLimit = u.limitFor(u.overtaken() + 1)
		}
	}
	b.inFlight.Remove(u.element)
	u.element = nil
	if u.entry != nil {
		blocks := u.cachedBlocks
		if computed {
			blocks = len(u.entry.blocks)
		} else {
			u.forgetTurn()
		}
		u.model.end(u.entry, blocks, now)
	}
	if computed {
		u.learnFromUsage(r)
	}
	if r.Served && !u.streaming {
		u.learnFromDuration(r.Output, now)
	}
	return leastLimit
}
