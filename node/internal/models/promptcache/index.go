package promptcache

import (
	"container/list"
	"iter"
	"sort"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/provider/llm"
)

// An index holds at most maxBlocks hashes, which stand for 16 million tokens and take about 3 MB, in at most maxEntries prompts.
const maxBlocks, maxEntries = 1 << 16, 1 << 12

// entry is the prompt of one call. Each block belongs to the latest entry that has used it, so the next turn of a conversation
// replaces the entry of the previous one, and a shared prefix is counted once.
type entry struct {
	blocks   []uint64
	from     int // blocks[from:] belong to this entry
	messages int
	user     string
	rank     rank
	// waited is how long the conversation's latest turns have waited for this backend.
	waited time.Duration

	element *list.Element // in index.running or index.idle; nil once the entry is removed
	endedAt time.Time     // zero while the call is in flight
	evicted bool
}

func (e *entry) running() bool { return e.endedAt.IsZero() }
func (e *entry) tokens() int   { return (len(e.blocks) - e.from) * llm.BlockTokens }

// waitedWith returns the waited of the next turn. A turn without a wait halves it, so only a lasting shortage adds up.
func (e *entry) waitedWith(wait time.Duration) time.Duration {
	if wait == 0 {
		return e.waited / 2
	}
	return e.waited + wait
}

// index mirrors a server's cache, which evicts the prompt that was used least recently. It remembers prompts after their eviction,
// because a hit on one of them shows that the cache is larger than assumed.
type index struct {
	owners  map[uint64]*entry
	running list.List // of *entry
	idle    list.List // of *entry, the latest first
	// firstEvicted is the element of idle from which on all entries are evicted, or nil.
	firstEvicted *list.Element

	size   int // the cache's size in tokens, or 0 if it is unknown
	cached int // the tokens of the entries that are not evicted
	hashes int // the length of all entries' blocks
}

// match is what an index knows about a prompt.
type match struct {
	// seen is the number of blocks that the server has had, and cached the number that it still has.
	seen, cached int
	last         *entry // the owner of the last block that was seen, or nil
}

func (x *index) match(p *llm.Prompt) (m match) {
	if len(p.Blocks) == 0 || x.owners[p.Blocks[0]] == nil {
		return m
	}
	m.seen = sort.Search(len(p.Blocks), func(i int) bool { return x.owners[p.Blocks[i]] == nil })
	m.last, m.cached = x.owners[p.Blocks[m.seen-1]], m.seen
	if m.last.evicted {
		m.cached = sort.Search(m.seen, func(i int) bool {
			owner := x.owners[p.Blocks[i]]
			return owner == nil || owner.evicted
		})
	}
	return m
}

// continues reports whether a prompt is the next turn of a conversation, and not another use of a shared prefix. A client may have
// changed the end of the previous turn.
func (m match) continues(p *llm.Prompt) bool {
	e := m.last
	if e == nil {
		return false
	}
	if p.Messages == 0 {
		return m.seen == len(e.blocks) && len(p.Blocks) > m.seen
	}
	return 4*m.seen >= 3*len(e.blocks) && p.Messages > e.messages
}

// depth returns how many tokens the server has used since it last used an entry.
func (x *index) depth(of *entry) (tokens int) {
	for el := x.running.Front(); el != nil; el = el.Next() {
		if el != of.element {
			tokens += el.Value.(*entry).tokens()
		}
	}
	for el := x.idle.Front(); !of.running() && el != of.element; el = el.Next() {
		tokens += el.Value.(*entry).tokens()
	}
	return tokens
}

// start adds the entry of a call that is being sent.
func (x *index) start(e *entry) {
	if x.owners == nil {
		x.owners = make(map[uint64]*entry)
	}
	for i, hash := range e.blocks {
		if owner := x.owners[hash]; owner != nil {
			x.takeFrom(owner, i+1)
		}
		x.owners[hash] = e
	}
	e.element = x.running.PushFront(e)
	x.cached += e.tokens()
	x.hashes += len(e.blocks)
	x.trim()
}

// takeFrom leaves an entry only its blocks from the given one on.
func (x *index) takeFrom(e *entry, from int) {
	from = min(max(from, e.from), len(e.blocks))
	if !e.evicted {
		x.cached -= (from - e.from) * llm.BlockTokens
	}
	if e.from = from; from == len(e.blocks) {
		x.remove(e)
	}
}

// end makes the entry of a finished call idle. The server has computed only the given number of its blocks.
func (x *index) end(e *entry, computed int, now time.Time) {
	if e.element == nil {
		return
	}
	if computed <= e.from {
		x.remove(e)
		return
	}
	x.forget(e, computed)
	x.running.Remove(e.element)
	e.element, e.endedAt = x.idle.PushFront(e), now
	x.trim()
}

// forget drops an entry's blocks from the given one on.
func (x *index) forget(e *entry, from int) {
	for _, hash := range e.blocks[from:] {
		if x.owners[hash] == e {
			delete(x.owners, hash)
		}
	}
	if !e.evicted {
		x.cached -= (len(e.blocks) - from) * llm.BlockTokens
	}
	x.hashes -= len(e.blocks) - from
	e.blocks = e.blocks[:from]
}

func (x *index) remove(e *entry) {
	if e.element == nil {
		return
	}
	x.forget(e, e.from)
	x.hashes -= len(e.blocks)
	if e.element == x.firstEvicted {
		x.firstEvicted = e.element.Next()
	}
	if e.running() {
		x.running.Remove(e.element)
	} else {
		x.idle.Remove(e.element)
	}
	e.element = nil
}

// trim keeps the index within its bounds, and marks the entries whose larger part lies beyond the cache's size as evicted.
func (x *index) trim() {
	for x.idle.Len() > 0 && (x.hashes > maxBlocks || x.idle.Len() > maxEntries) {
		x.remove(x.idle.Back().Value.(*entry))
	}
	for x.firstEvicted != nil {
		e := x.firstEvicted.Value.(*entry)
		if x.size > 0 && x.cached+e.tokens()/2 > x.size {
			break
		}
		e.evicted, x.firstEvicted = false, x.firstEvicted.Next()
		x.cached += e.tokens()
	}
	for x.size > 0 {
		oldest := x.idle.Back()
		if x.firstEvicted != nil {
			oldest = x.firstEvicted.Prev()
		}
		if oldest == nil || x.cached-oldest.Value.(*entry).tokens()/2 <= x.size {
			break
		}
		e := oldest.Value.(*entry)
		e.evicted, x.firstEvicted = true, oldest
		x.cached -= e.tokens()
	}
}

// active yields the entries that are in flight or have ended after the given time.
func (x *index) active(since time.Time) iter.Seq[*entry] {
	return func(yield func(*entry) bool) {
		for el := x.running.Front(); el != nil; el = el.Next() {
			if !yield(el.Value.(*entry)) {
				return
			}
		}
		for el := x.idle.Front(); el != x.firstEvicted; el = el.Next() {
			if e := el.Value.(*entry); !e.endedAt.After(since) || !yield(e) {
				return
			}
		}
	}
}
