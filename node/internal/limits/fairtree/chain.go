package fairtree

import (
	"container/list"
	"time"
)

// A chain lists one person's waiting writes of one scope and priority by arrival. Only the first is in a flow, so an older save cannot overwrite a
// newer one. In a program's backlog, that order would start each call just before its timeout. A chain is such a backlog once a client
// gives up with over fewWrites waiting, or once manyWrites have stood for standingTime, because a proxy may hide the hang-ups. All its calls
// are then in their flows and no longer Unsafe, until the chain is empty.

const fewWrites, manyWrites = 8, 64

type chainID struct {
	person, scope uint64
	rank          int
}

// joinChain reports whether the call may join its flow.
func (t *Tree[T]) joinChain(c *Call[T], now time.Time) bool {
	if c.inChain != nil { // it was taken, and has kept its position
		return c.inChain.Prev() == nil
	}
	id := chainID{c.person, c.Scope, c.Rank}
	chain := t.chains[id]
	if chain == nil {
		if t.chains == nil {
			t.chains = make(map[chainID]*list.List)
		}
		t.chains[id] = list.New()
		c.inChain = t.chains[id].PushBack(c)
		return true
	}
	first := chain.Front().Value.(*Call[T])
	if chain.Len() >= manyWrites && now.Sub(first.Arrived) > standingTime {
		t.dropOrder(chain)
	}
	c.inChain, c.Unsafe = insertByArrival(chain, c), first.Unsafe
	if c.Unsafe && c.before(first) && first.inFlow != nil {
		t.leaveFlow(first)
	}
	return !c.Unsafe || c.before(first)
}

func (t *Tree[T]) dropOrder(chain *list.List) {
	for e := chain.Front(); e != nil && e.Value.(*Call[T]).Unsafe; e = e.Next() {
		waiting := e.Value.(*Call[T])
		waiting.Unsafe = false
		t.release(waiting)
	}
}

// release puts a call into its flow if it waits only in its chain.
func (t *Tree[T]) release(c *Call[T]) {
	if c.inFlow == nil && !c.taken {
		t.joinFlow(c)
	}
}

// LetPass ends the wait of a person's later unsafe calls for one that Take has returned. Start does so too.
func (t *Tree[T]) LetPass(c *Call[T]) {
	if c.inChain == nil {
		return
	}
	id := chainID{c.person, c.Scope, c.Rank}
	chain := t.chains[id]
	chain.Remove(c.inChain)
	if c.inChain = nil; chain.Len() == 0 {
		delete(t.chains, id)
	} else {
		t.release(chain.Front().Value.(*Call[T]))
	}
}
