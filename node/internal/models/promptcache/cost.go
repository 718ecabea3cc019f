package promptcache

import (
	"time"

	"github.com/aquifer-fleet/aquifer/internal/provider/llm"
)

// The terms of a call's cost at a backend, in prompt tokens.
const (
	// A token to compute counts twice, because it also takes room in the cache. It also stalls each call in flight, which costs them
	// less than its full time because they keep generating between the parts of the prompt.
	computeWeight, stallWeight = 2, 0.4
	// outputWeight is the work of an output token. A model reads its prompt in parallel.
	outputWeight = 20
	// defaultOutput is the length of a response until one was reported.
	defaultOutput = 200
	// evictedCredit is the part of an evicted prompt that counts as cached. It breaks ties, so that too small a size gets corrected.
	evictedCredit = 0.05
	// At a provider, each prompt of the last recentPrompts costs as much as a short one. Up to maxRecent of them count.
	recentPrompts, maxRecent = 30 * time.Second, 32
	// sessionFactor lowers the cost at the backend that a named session prefers.
	sessionFactor = 0.75
)

// setCosts matches a call with each candidate, and sets its cost there.
func (s *Scheduler) setCosts(c *Call, candidates []Candidate, now time.Time) {
	var meanWeight float64
	for i := range candidates {
		meanWeight += candidates[i].Weight / float64(len(candidates))
	}
	var preferred *Candidate
	c.common, c.continues = s.prefixes.of(c.Prompt.Blocks, len(candidates)), false
	for i := range candidates {
		k := &candidates[i]
		k.model, k.found = k.Backend.match(c)
		k.missing, k.continues, k.evicts = k.found.missing(&c.Prompt), k.found.continues(&c.Prompt), false
		k.ownMissing = min(k.missing, c.Prompt.Tokens-c.common.blocks*llm.BlockTokens)
		if k.Server {
			k.cost = s.serverCost(c, k, meanWeight)
		} else {
			k.cost = providerCost(k, now)
		}
		if k.continues {
			c.follow(k.found.last)
		}
		if k.Preferred {
			preferred = k
		}
	}
	// A session's name serves where no index has its conversation: in its first turn, and after a restart. Many clients give all
	// their calls one name, so a busy server is only favored.
	switch {
	case preferred == nil || c.continues:
	case preferred.Server && preferred.Backend.inFlight.Len() > 0:
		preferred.cost *= sessionFactor
	default:
		preferred.cost = 0
	}
}

// serverCost estimates the time that a call adds to its own wait and to that of the others at a server. The calls that have a common
// prefix share the cost of computing it, so it soon spreads to every server.
func (s *Scheduler) serverCost(c *Call, k *Candidate, meanWeight float64) float64 {
	compute := float64(k.ownMissing) + float64(k.missing-k.ownMissing)/float64(1+c.common.calls)
	compute -= evictedCredit * min(float64((k.found.seen-k.found.cached)*llm.BlockTokens), compute)
	inFlight := float64(k.Backend.inFlight.Len())
	if k.Weight > 0 {
		inFlight *= meanWeight / k.Weight
	}
	ahead := float64(k.Backend.backlog) + inFlight*outputWeight*s.output.or(defaultOutput)
	return compute*(computeWeight+stallWeight*inFlight) + ahead
}

// providerCost is the tokens that a provider would bill in full. Other calls do not slow it down, but a conversation will use its
// quota for long. So new ones go to the API key that has the fewest.
func providerCost(k *Candidate, now time.Time) float64 {
	recent := 0
	if k.model != nil && !k.continues {
		for range k.model.active(now.Add(-recentPrompts)) {
			if recent++; recent == maxRecent {
				break
			}
		}
	}
	return float64(computeWeight*k.ownMissing + recent*shortPrompt)
}
