package llmsim

import (
	"container/list"
	"slices"
)

// A prefixCache is the paged memory of an Engine. Running calls pin their blocks. The full blocks of a prompt stay cached afterwards,
// until other calls need the space.
type prefixCache struct {
	capacity int // blocks
	pinned   int // blocks

	users    map[uint64]int           // the number of running calls that share each pinned prompt block
	unpinned map[uint64]*list.Element // in lru
	lru      list.List                // of hashes; the front is evicted first
}

// pin reserves the blocks of a prompt, and private blocks for its remainder and the output. It returns the number of leading blocks
// that were cached. If the running calls leave too little space, it changes nothing and returns false.
func (c *prefixCache) pin(prompt []uint64, private int) (hits int, ok bool) {
	needed := private
	for i, hash := range prompt {
		if c.users[hash] == 0 {
			needed++
		}
		if hits == i && (c.users[hash] > 0 || c.unpinned[hash] != nil) {
			hits++
		}
	}
	if c.pinned+needed > c.capacity {
		return 0, false
	}
	c.pinned += needed
	for _, hash := range prompt {
		c.users[hash]++
		c.removeUnpinned(hash)
	}
	for c.pinned+c.lru.Len() > c.capacity {
		c.removeUnpinned(c.lru.Front().Value.(uint64))
	}
	return hits, true
}

// unpin reverses pin. The end of the prompt is evicted before its start, which other prompts are more likely to share.
func (c *prefixCache) unpin(prompt []uint64, private int) {
	c.pinned -= private
	for _, hash := range slices.Backward(prompt) {
		if c.users[hash]--; c.users[hash] == 0 {
			delete(c.users, hash)
			c.unpinned[hash] = c.lru.PushBack(hash)
			c.pinned--
		}
	}
}

func (c *prefixCache) removeUnpinned(hash uint64) {
	if element := c.unpinned[hash]; element != nil {
		c.lru.Remove(element)
		delete(c.unpinned, hash)
	}
}
