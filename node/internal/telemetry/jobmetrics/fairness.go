package jobmetrics

import (
	"hash/maphash"
	"sync"
)

const (
	// periodMS is the length of a counting period. The index covers the current period and the previous one: 40 to 80 seconds.
	periodMS = 40_000
	// maxUsers bounds the memory of a period. Further users are left out of the index.
	maxUsers = 1000
)

var userSeed = maphash.MakeSeed()

// fairness counts a target's recent completions by user. The zero value is ready to use.
type fairness struct {
	mu                sync.Mutex
	period            int64
	current, previous map[uint64]int // keyed by a hash of the user ID
}

// add counts a completion at a time in Unix ms.
func (f *fairness) add(userID string, at int64) {
	user := maphash.String(userSeed, userID)
	f.mu.Lock()
	defer f.mu.Unlock()
	f.advance(at)
	if f.current == nil {
		f.current = make(map[uint64]int)
	}
	if len(f.current) < maxUsers || f.current[user] > 0 {
		f.current[user]++
	}
}

// advance drops the counts that are too old at a time in Unix ms.
func (f *fairness) advance(now int64) {
	switch period := now / periodMS; period - f.period {
	case 0, -1: // a completion may be recorded just after its period has ended
	case 1:
		f.period, f.previous, f.current = period, f.current, nil
	default:
		f.period, f.previous, f.current = period, nil, nil
	}
}

// index returns Jain's fairness index, which is 1 if all n users completed equally many jobs and approaches 1/n if one user
// completed nearly all. ok is false if there was no recent completion.
func (f *fairness) index(now int64) (index float64, ok bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.advance(now)
	var users, sum, squares float64
	count := func(n int) { users, sum, squares = users+1, sum+float64(n), squares+float64(n)*float64(n) }
	for user, n := range f.current {
		count(n + f.previous[user])
	}
	for user, n := range f.previous {
		if f.current[user] == 0 {
			count(n)
		}
	}
	if users == 0 {
		return 0, false
	}
	return sum * sum / (users * squares), true
}
