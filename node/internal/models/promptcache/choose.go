package promptcache

import (
	"cmp"
	"slices"
	"time"
)

const (
	// A call waits for a busy server up to serverPatience times as long as another would take to compute its prompt.
	serverPatience = 4
	// A provider bills a miss, so a call waits providerPatience for each token that it would lose, up to maxProviderPatience.
	providerPatience, maxProviderPatience = time.Millisecond, 15 * time.Second
	// All turns of a conversation together wait up to conversationPatience times as long as one.
	conversationPatience = 2
)

// Scheduler holds what the node has learned about the calls to one pool or target. The zero Scheduler is ready for use.
type Scheduler struct {
	output   average // tokens of a response
	prefixes commonPrefixes
	turns    turns
	users    users
}

// Candidate is a healthy backend that may serve a call.
type Candidate struct {
	Backend *Backend
	// Ready is set if the backend can start the call now. Otherwise QuotaIn is when its quota allows that, or 0 if it lacks a slot.
	Ready   bool
	QuotaIn time.Duration
	// Server is set for an inference server, whose memory and time are scarce, and not for a provider.
	Server bool
	// Preferred marks the backend of the session that the call names.
	Preferred bool
	// Weight is the backend's capacity relative to that of the other candidates. It may be 0 in all of them.
	Weight float64

	model      *model // nil if the backend has had no call for the model
	found      match
	missing    int
	ownMissing int // the part of missing after the common prefix
	continues  bool
	cost       float64
	evicts     bool // the call would evict prompts that are about to be used
}

// Choice is the result of Choose.
type Choice struct {
	// Index is that of the candidate that gets the call. It is -1 if the call is held, if no candidate is ready, or if the caches make
	// no difference, so that the caller's own rule should apply.
	Index int
	// Hold is positive if the call should wait although a candidate is ready. The caller then calls Call.Release after that time, or
	// when a backend has changed, and asks again.
	Hold time.Duration
}

// Choose selects the backend of a call, or holds the call. Among equal candidates it selects the first.
func (s *Scheduler) Choose(c *Call, candidates []Candidate, now time.Time) Choice {
	choice := s.ChooseNow(c, candidates, now)
	left := c.leftOf(c.bound, now)
	if choice.Index < 0 || left == 0 {
		return choice
	}
	s.markEvictions(c, candidates, now)
	choice.Index = cheapest(candidates)
	if best := &candidates[choice.Index]; best.evicts {
		c.waitForRoom(candidates, now)
		choice.Hold = min(left, s.turns.recheck(c))
	} else {
		choice.Hold = cmp.Or(waitForBetter(c, candidates, best, now), yieldToShorter(c, best, now))
	}
	if choice.Hold > 0 {
		choice.Index = -1
		c.hold(now)
	}
	return choice
}

// ChooseNow is Choose for a call that cannot be held.
func (s *Scheduler) ChooseNow(c *Call, candidates []Candidate, now time.Time) Choice {
	c.Release(now)
	s.setCosts(c, candidates, now)
	if i := previousServer(c, candidates); i >= 0 {
		return Choice{Index: i}
	}
	matters := func(k Candidate) bool {
		return k.found.cached > 0 || k.Server && (c.Long() || k.Backend.backlog > shortPrompt)
	}
	if !slices.ContainsFunc(candidates, matters) {
		return Choice{Index: -1}
	}
	return Choice{Index: cheapest(candidates)}
}

// cheapest returns the index of the ready candidate with the least cost, or -1. It prefers those at which the call evicts nothing.
func cheapest(candidates []Candidate) (best int) {
	best = -1
	for i := range candidates {
		k := &candidates[i]
		if k.Ready && (best < 0 || k.betterThan(&candidates[best])) {
			best = i
		}
	}
	return best
}

func (k *Candidate) betterThan(other *Candidate) bool {
	if k.evicts != other.evicts {
		return other.evicts
	}
	return k.cost < other.cost
}

// waitForBetter returns how much longer a call waits for a busy backend that has more of its prompt than the ready one.
func waitForBetter(c *Call, candidates []Candidate, ready *Candidate, now time.Time) (longest time.Duration) {
	for i := range candidates {
		k := &candidates[i]
		saving := ready.ownMissing - k.ownMissing
		if k.Ready || saving <= shortPrompt || k.model.useless || !k.betterThan(ready) {
			continue
		}
		if left := c.holdLeft(k.patience(saving), now); left > k.QuotaIn {
			if k.QuotaIn > 0 {
				return k.QuotaIn
			}
			longest = max(longest, left)
		}
	}
	return longest
}

// yieldToShorter returns how much longer a call with much to compute waits for the prompts ahead of it. It would wait for them in the
// server too, but there no shorter prompt could pass it. It yields for at most the time of its own prompt.
func yieldToShorter(c *Call, k *Candidate, now time.Time) time.Duration {
	m := k.model
	if !k.Server || m == nil || m.useless || !m.prefill.serial() || min(k.missing, k.Backend.backlog) <= longPrefill {
		return 0
	}
	return c.holdLeft(m.prefill.of(k.missing), now)
}

// patience returns how long a wait for the candidate may last if it saves the given tokens.
func (k *Candidate) patience(saving int) time.Duration {
	var waited time.Duration
	if k.continues {
		waited = k.found.last.waited
	}
	billed, computing := !k.Server || k.QuotaIn > 0, k.model.prefill.of(saving)
	switch {
	case billed && !k.continues: // a wait for a shared prefix would leave the other API keys unused
		return 0
	case billed, computing == 0:
		return billedPatience(saving, waited)
	}
	return patienceLeft(serverPatience*computing, waited)
}

func billedPatience(saving int, waited time.Duration) time.Duration {
	return min(patienceLeft(time.Duration(saving)*providerPatience, waited), maxProviderPatience)
}

// patienceLeft returns the patience of a turn whose conversation has already waited. A backend with too many conversations thus loses
// the one that is cheapest to move.
func patienceLeft(patience, waited time.Duration) time.Duration {
	return min(patience, conversationPatience*patience-waited)
}
