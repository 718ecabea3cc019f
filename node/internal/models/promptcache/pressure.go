package promptcache

import (
	"maps"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/provider/llm"
)

const (
	// A new prompt must leave the conversations in a cache room for reservedTurns turns, but no more than maxReserve of the cache.
	reservedTurns, maxReserve = 4, 0.15
	// residentShare is the part of a cache in which a prompt is surely whole. The index knows neither the outputs nor the exact size.
	residentShare = 0.95
	// An idle prompt is protected for pauseFactor times the mean pause between two turns, which covers 95 % of exponential pauses.
	pauseFactor   = 3
	minProtection = 50 * time.Millisecond
	// minContinued is the share of long prompts that must continue a recent conversation. Below it there is little to protect.
	minContinued = 0.25
)

// turns describes how conversations continue.
type turns struct {
	continued average // 1 for a long prompt that has continued a conversation within half of its hold limit, else 0
	pause     average // seconds between those turns
}

func (t *turns) observe(c *Call, found match) {
	if c.holdLimit == 0 || !c.Long() {
		return
	}
	if found.continues(&c.Prompt) {
		c.follow(found.last)
	}
	if !c.continues || c.pause > c.holdLimit/2 {
		t.continued.add(0)
		return
	}
	t.continued.add(1)
	t.pause.add(c.pause.Seconds())
}

// protection returns how long after its call a prompt is expected back.
func (t *turns) protection(c *Call) time.Duration {
	return min(minProtection+time.Duration(pauseFactor*t.pause.or(0)*float64(time.Second)), c.holdLimit/2)
}

// recheck returns how often a held call looks for prompts whose protection has ended.
func (t *turns) recheck(c *Call) time.Duration {
	return min(max(t.protection(c)/8, minProtection), maxRecheck)
}

// users tracks the users who compete for the caches.
type users struct {
	activeUntil map[string]time.Time
	prunedAt    time.Time
}

// count records a call, and returns the number of users with recent long prompts.
func (u *users) count(c *Call, now time.Time) int {
	if u.activeUntil == nil {
		u.activeUntil = make(map[string]time.Time)
	}
	u.activeUntil[c.User] = now.Add(c.holdLimit)
	if now.Sub(u.prunedAt) > time.Second {
		maps.DeleteFunc(u.activeUntil, func(_ string, until time.Time) bool { return until.Before(now) })
		u.prunedAt = now
	}
	return len(u.activeUntil)
}

// markEvictions marks the candidates at which a call would evict prompts that are in use or about to be used.
func (s *Scheduler) markEvictions(c *Call, candidates []Candidate, now time.Time) {
	if s.turns.continued.or(0) < minContinued {
		return
	}
	// Protection shrinks in the second half of the wait. The oldest call thus fits first, and evicts the prompts least likely to return.
	strength := min(2*float64(c.leftOf(c.bound, now))/float64(c.bound), 1)
	since := now.Add(-time.Duration(strength * float64(s.turns.protection(c))))
	var size, own int
	for i := range candidates {
		k := &candidates[i]
		if !k.Server || k.model == nil || k.model.size == 0 {
			continue
		}
		protected, ofUser, prompts := k.model.protected(c, since)
		size, own = size+k.model.size, own+ofUser
		busy := protected > 0 && k.Backend.inFlight.Len() > 0 // an idle server has nothing better to do
		full := float64(protected+k.missing) > k.model.usable(prompts+1)
		k.evicts = busy && full && !k.resident(c)
	}
	// A user with well under an equal share of the caches does not wait for the others' prompts. With a full share, the many users of
	// a team would take turns to evict each other.
	if size == 0 {
		return
	}
	if n := s.users.count(c, now); n > 1 && own+c.Prompt.Tokens <= size/n/2 {
		for i := range candidates {
			candidates[i].evicts = false
		}
	}
}

// usable returns the tokens that the prompts of a number of conversations may fill, if they are to stay cached while they grow.
func (m *model) usable(conversations int) float64 {
	size := float64(m.size)
	reserve := min(reservedTurns*float64(conversations)*m.growth.or(size), maxReserve*size)
	return min(size-reserve, residentShare*size)
}

// resident reports whether the cache has so much of a prompt that its call needs no admission. When conversations outgrow a cache, the
// one that starts to lose its prompt must leave. If it went on, it would evict the next one, and all would miss in turn.
func (k *Candidate) resident(c *Call) bool {
	if k.missing > max(c.Prompt.Tokens/4, shortPrompt) {
		return false
	}
	if !k.continues {
		return true
	}
	end := k.model.depth(k.found.last) + k.found.last.tokens()
	return float64(end) <= residentShare*float64(k.model.size)
}

// protected returns the tokens that a call must not evict, the part of them that belongs to its user, and the number of their prompts.
func (m *model) protected(c *Call, since time.Time) (all, ofUser, prompts int) {
	for e := range m.active(since) {
		if e.rank < c.rank() {
			continue
		}
		tokens := e.tokens() + llm.BlockTokens // with its output
		all, prompts = all+tokens, prompts+1
		if e.user == c.User {
			ofUser += tokens
		}
	}
	return all, ofUser, prompts
}
