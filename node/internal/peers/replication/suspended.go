package replication

import (
	"bytes"
	"maps"
	"slices"
	"sync"

	"github.com/aquifer-fleet/aquifer/node/job"
)

// Queue is the part of *queue.Queue that suspends a job.
type Queue interface {
	SetSuspended(lane job.Lane, id job.ID, suspended bool)
}

// Suspended holds the jobs and webhooks that must not start, because another node may have taken them over. The zero
// value is empty. It is safe for concurrent use.
type Suspended struct {
	mu   sync.Mutex // guards jobs, and is held while a job is suspended or released
	jobs map[suspendedJob]bool
}

type suspendedJob struct {
	queue Queue
	lane  job.Lane
	id    job.ID
}

// Add suspends a job that has a permit, and reports whether it is the only one.
func (s *Suspended) Add(q Queue, lane job.Lane, id job.ID) (first bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if first = len(s.jobs) == 0; first {
		s.jobs = make(map[suspendedJob]bool)
	}
	s.jobs[suspendedJob{q, lane, id}] = true
	q.SetSuspended(lane, id, true)
	return first
}

// Any reports whether a job is suspended.
func (s *Suspended) Any() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.jobs) > 0
}

// Release ends the suspensions, the oldest job first, except those for which stays returns true.
func (s *Suspended) Release(stays func(job.ID) bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	oldestFirst := func(a, b suspendedJob) int { return bytes.Compare(a.id[:], b.id[:]) }
	for _, j := range slices.SortedFunc(maps.Keys(s.jobs), oldestFirst) {
		if !stays(j.id) {
			j.queue.SetSuspended(j.lane, j.id, false)
			delete(s.jobs, j)
		}
	}
}
