package promptcache

import (
	"slices"

	"github.com/aquifer-fleet/aquifer/internal/provider/llm"
)

// turnsPerGeneration is the least number of short turns that a backend remembers.
const turnsPerGeneration = 4096

// shortTurns holds the llm.Prompt.Whole of a backend's latest short prompts. Blocks are too coarse to follow such a conversation, yet
// a server on a CPU takes seconds to compute it again.
type shortTurns struct{ recent, older map[uint64]bool }

func (t *shortTurns) add(p *llm.Prompt) {
	if p.Messages == 0 {
		return
	}
	if t.recent == nil || len(t.recent) >= turnsPerGeneration {
		t.older, t.recent = t.recent, make(map[uint64]bool)
	}
	t.recent[p.Whole] = true
}

// age returns how many messages a prompt has after the latest turn that the backend has had, or 0 if it has had none.
func (t *shortTurns) age(p *llm.Prompt) int {
	return 1 + slices.IndexFunc(p.Earlier[:], func(hash uint64) bool { return t.recent[hash] || t.older[hash] })
}

// previousServer returns the index of the ready server that has had the latest turn of a short conversation, or -1. It passes over a
// server that has long prompts to compute first.
func previousServer(c *Call, candidates []Candidate) (best int) {
	best = -1
	if c.Long() {
		return best
	}
	least := len(c.Prompt.Earlier) + 1
	for i := range candidates {
		k := &candidates[i]
		if !k.canStartShortTurn() {
			continue
		}
		if age := k.Backend.shortTurns.age(&c.Prompt); age > 0 && age < least {
			best, least = i, age
		}
	}
	return best
}

func (k *Candidate) canStartShortTurn() bool {
	return k.Ready && k.Server && k.Backend.backlog <= shortPrompt
}
