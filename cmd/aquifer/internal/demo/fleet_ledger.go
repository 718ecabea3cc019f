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
	runs           int
	retried, ended bool
}

type counts struct {
	sent, done int
	// These count by cause. A repeat has reached its backend more than once.
	failures, retries, repeats map[string]int
}

func (c counts) open() int { return c.sent - c.done - total(c.failures) }

func total(byCause map[string]int) (sum int) {
	for _, n := range byCause {
		sum += n
	}
	return sum
}

func newLedger() *ledger {
	return &ledger{counts: counts{failures: map[string]int{}, retries: map[string]int{}, repeats: map[string]int{}}}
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
		switch {
		case it.runs != 2:
		case it.retried:
			l.counts.repeats["the client sent them again"]++
		default:
			l.counts.repeats["a node sent them again"]++
		}
	})
}

// retried records that the client has sent an item again, because its first attempt failed.
func (l *ledger) retried(id string, cause error) {
	l.update(id, func(it *item) {
		it.retried = true
		l.counts.retries[cause.Error()]++
	})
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
	c.failures, c.retries, c.repeats = maps.Clone(c.failures), maps.Clone(c.retries), maps.Clone(c.repeats)
	return c
}
