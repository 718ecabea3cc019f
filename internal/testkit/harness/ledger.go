package harness

import (
	"slices"
	"sync"
)

// Kind is the kind of an event in a job's history.
type Kind uint8

// The kinds of events.
const (
	Accepted  Kind = iota // a node acknowledged the job
	Called                // the target received a request
	Delivered             // the receiver got a webhook
	kinds
)

// Ledger records which jobs were accepted, and how often each was called and delivered. Jobs are numbered from 0. J is what the client
// notes about a job, and E describes an event. It is safe for concurrent use.
//
// Only a repeated event allocates, so that recording does not disturb a benchmark with millions of jobs.
type Ledger[J, E any] struct {
	mu      sync.Mutex // guards all below
	records []record[J, E]
	repeats map[[2]int][]E // all events of a job and kind that has several
	counts  [kinds]int
	strays  int
}

type record[J, E any] struct {
	job   J
	first [kinds]E
	seen  [kinds]bool
}

// History is a job with its events, each kind in the order of recording. The caller must not change the events.
type History[J, E any] struct {
	Job                   J
	Acks, Calls, Webhooks []E
}

// NewLedger returns a ledger that starts with the given number of jobs.
func NewLedger[J, E any](jobs int) *Ledger[J, E] {
	return &Ledger[J, E]{records: make([]record[J, E], jobs), repeats: make(map[[2]int][]E)}
}

// Add adds a job and returns its number.
func (l *Ledger[J, E]) Add(job J) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.records = append(l.records, record[J, E]{job: job})
	return len(l.records) - 1
}

// Update changes the client's notes about job n.
func (l *Ledger[J, E]) Update(n int, change func(*J)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	change(&l.records[n].job)
}

// Record adds an event to job n, and reports whether it is the job's first of that kind. An unknown job or kind counts as a stray.
func (l *Ledger[J, E]) Record(n int, kind Kind, event E) (first bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if n < 0 || n >= len(l.records) || kind >= kinds {
		l.strays++
		return false
	}
	r := &l.records[n]
	if r.seen[kind] {
		l.repeats[[2]int{n, int(kind)}] = append(l.events(n, kind), event)
		return false
	}
	r.first[kind], r.seen[kind] = event, true
	l.counts[kind]++
	return true
}

// History returns the history of job n so far.
func (l *Ledger[J, E]) History(n int) History[J, E] {
	l.mu.Lock()
	defer l.mu.Unlock()
	return History[J, E]{Job: l.records[n].job, Acks: l.events(n, Accepted), Calls: l.events(n, Called), Webhooks: l.events(n, Delivered)}
}

// events returns a slice without spare capacity, so that appending to it copies it. The caller must hold l.mu.
func (l *Ledger[J, E]) events(n int, kind Kind) []E {
	if all, repeated := l.repeats[[2]int{n, int(kind)}]; repeated {
		return slices.Clip(all)
	}
	if r := &l.records[n]; r.seen[kind] {
		return slices.Clip(r.first[kind : kind+1])
	}
	return nil
}

// Len returns the number of jobs.
func (l *Ledger[J, E]) Len() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.records)
}

// Count returns the number of jobs that have an event of the given kind.
func (l *Ledger[J, E]) Count(kind Kind) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.counts[kind]
}

// Strays returns the number of events that belong to no job.
func (l *Ledger[J, E]) Strays() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.strays
}
