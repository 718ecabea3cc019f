package results

import (
	"slices"
	"sync"

	"github.com/aquifer-fleet/aquifer/internal/chans"
)

// backlog is the FIFO buffer of records waiting to be written to Valkey. Key entries and results have separate budgets, so that a
// few large results do not displace many keys.
//
// mu guards list, used and removed.
type backlog struct {
	limit weight        // the budgets
	more  chan struct{} // signaled when a record is added

	mu      sync.Mutex
	list    []record
	used    weight
	removed int // how many records have left the list
}

// weight is a size in bytes, split into key entries and results.
type weight struct{ claims, results int }

func (w weight) plus(o weight) weight  { return weight{w.claims + o.claims, w.results + o.results} }
func (w weight) minus(o weight) weight { return weight{w.claims - o.claims, w.results - o.results} }
func (w weight) within(o weight) bool  { return w.claims <= o.claims && w.results <= o.results }

// newBacklog returns a backlog with the given byte budgets for key entries and for results.
func newBacklog(claims, results int) *backlog {
	return &backlog{limit: weight{claims, results}, more: make(chan struct{}, 1)}
}

// add appends a record. It returns false if the record would exceed a budget.
func (b *backlog) add(rec record) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	waits := b.used.plus(rec.weight())
	if !waits.within(b.limit) {
		return false
	}
	b.list, b.used = append(b.list, rec), waits
	chans.Notify(b.more)
	return true
}

// first returns the next batch of records without removing them. It returns a copy, because a timed-out write may still read the
// batch after a retry has written and dropped it.
func (b *backlog) first() []record {
	b.mu.Lock()
	defer b.mu.Unlock()
	n, bytes := 0, 0
	for n < len(b.list) && n < batchSize && (n == 0 || bytes+b.list[n].size() <= batchBytes) {
		bytes += b.list[n].size()
		n++
	}
	return slices.Clone(b.list[:n])
}

// drop removes the first n records.
func (b *backlog) drop(n int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for i := range n {
		b.used = b.used.minus(b.list[i].weight())
		b.list[i] = record{} // let the strings be collected
	}
	b.list = b.list[n:]
	b.removed += n
	if len(b.list) == 0 {
		b.list = nil
	}
}

// clear removes all records and returns their number.
func (b *backlog) clear() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	n := len(b.list)
	b.list, b.used = nil, weight{}
	return n
}

// progress returns how many records have left the buffer, and how many have entered it.
func (b *backlog) progress() (removed, added int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.removed, b.removed + len(b.list)
}

// size returns the number of buffered bytes.
func (b *backlog) size() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.used.claims + b.used.results
}

// halfEmpty reports whether at least half of each budget is free.
func (b *backlog) halfEmpty() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.used.plus(b.used).within(b.limit)
}
