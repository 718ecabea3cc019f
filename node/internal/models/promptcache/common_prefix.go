package promptcache

import (
	"slices"
	"sort"
)

// commonPrefixes finds the start of a prompt that so many conversations share that one backend cannot serve them all, such as a system
// prompt. Computing it at a further backend pays off for all of their calls.
type commonPrefixes struct {
	openings [32][]uint64 // a ring with the blocks of the latest calls that continued no conversation
	calls    [64][]uint64 // the same for all calls
	opened   int
	called   int
}

func (p *commonPrefixes) add(blocks []uint64, continues bool) {
	sameCall := func(other []uint64) bool { return len(other) > 0 && &other[0] == &blocks[0] }
	opens := !continues && !slices.ContainsFunc(p.calls[:], sameCall) // a turn that moves to another backend continues nothing there
	p.calls[p.called%len(p.calls)] = blocks
	p.called++
	if opens {
		p.openings[p.opened%len(p.openings)] = blocks
		p.opened++
	}
}

// withdraw forgets the opening of a call that its backend has not run. With its retry, it would look like two conversations that
// share all of their prompt.
func (p *commonPrefixes) withdraw(blocks []uint64) {
	if at := slices.IndexFunc(p.openings[:], func(other []uint64) bool { return slices.Equal(other, blocks) }); at >= 0 {
		p.openings[at] = nil
	}
}

// forgetTurn lets the retry of a call that the backend has not run count as the same turn.
func (u *Use) forgetTurn() {
	if u.continues {
		u.entry.messages--
	} else {
		u.scheduler.prefixes.withdraw(u.call.Prompt.Blocks)
	}
}

// common is the common prefix of a prompt.
type common struct {
	blocks int
	calls  int // the recent calls that had it
}

// of returns the longest prefix that at least a backend's share of the conversations had. One of them may be the prompt's own.
func (p *commonPrefixes) of(blocks []uint64, backends int) (c common) {
	known := min(p.opened, len(p.openings))
	least := max(known/max(backends, 1), 2)
	if len(blocks) == 0 || known < least || backends < 2 {
		return c
	}
	var lengths [len(p.openings)]int
	for i, other := range p.openings[:known] {
		lengths[i] = sort.Search(min(len(blocks), len(other)), func(at int) bool { return blocks[at] != other[at] })
	}
	slices.Sort(lengths[:known])
	if c.blocks = lengths[known-least]; c.blocks == 0 {
		return c
	}
	for _, other := range &p.calls {
		if len(other) >= c.blocks && other[c.blocks-1] == blocks[c.blocks-1] {
			c.calls++
		}
	}
	return c
}
