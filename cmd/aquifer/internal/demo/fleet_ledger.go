package demo

import (
	"maps"
	"strconv"
	"sync"
)

// A ledger follows each call, job or message from its client to its backend and back. It counts what those two see, and never asks a
// node. It is safe for concurrent use.
type ledger struct {
	mu     sync.Mutex // guards the fields below
	items  []item     // by ID
	counts counts
}

type item struct {
	runs  int
	ended bool
}

type counts struct {
	sent, done        int
	ranTwice          int            // reached the backend more than once
	failures, retries map[string]int // by cause
}

func (c counts) open() int { return c.sent - c.done - total(c.failures) }

func total(byCause map[string]int) (sum int) {
	for _, n := range byCause {
		sum += n
	}
	return sum
}

func newLedger() *ledger {
	return &ledger{counts: counts{failures: make(map[string]int), retries: make(map[string]int)}}
}

// begin adds an item and returns its ID.
func (l *ledger) begin() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.items = append(l.items, item{})
	l.counts.sent++
	return strconv.Itoa(len(l.items) - 1)
}

// update calls change with an item. It ignores other IDs, such as the prompt of a node's health probe.
func (l *ledger) update(id string, change func(*item)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if i, err := strconv.Atoi(id); err == nil && i >= 0 && i < len(l.items) {
		change(&l.items[i])
	}
}

// ran records that a backend has executed an item.
func (l *ledger) ran(id string) {
	l.update(id, func(it *item) {
		it.runs++
		if it.runs == 2 {
			l.counts.ranTwice++
		}
	})
}

// retried records that the client has sent an item again, because its first attempt failed.
func (l *ledger) retried(id string, cause error) {
	l.update(id, func(*item) { l.counts.retries[cause.Error()]++ })
}

// end records an item's outcome. Only the first outcome counts, because a webhook or an event may arrive again.
func (l *ledger) end(id string, failure error) {
	l.update(id, func(it *item) {
		switch {
		case it.ended:
		case failure == nil:
			l.counts.done++
		default:
			l.counts.failures[failure.Error()]++
		}
		it.ended = true
	})
}

func (l *ledger) snapshot() counts {
	l.mu.Lock()
	defer l.mu.Unlock()
	c := l.counts
	c.failures, c.retries = maps.Clone(c.failures), maps.Clone(c.retries)
	return c
}
