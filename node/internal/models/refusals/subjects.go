package refusals

import (
	"maps"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/backoff"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/quota"
)

const (
	// The time for which a subject avoids a backend doubles with each failure, from minAvoidance to maxAvoidance.
	minAvoidance, maxAvoidance = 100 * time.Millisecond, 2 * time.Second
	// maxSubjects caps the memory of a backend.
	maxSubjects = 256
	// suspectRun is the number of consecutive failures after which a backend is compared with the others.
	suspectRun = 3
)

// Subjects tells a backend that fails from one that has a failing page. A subject is a job.Call.Subject. The zero value is ready for use.
type Subjects struct {
	avoided  map[uint32]avoidance
	servedAt time.Time
	run      Run
}

// A Run is the failures of a backend since it last served a call.
type Run struct {
	failures int
	since    time.Time
	spread   quota.Spread
}

type avoidance struct {
	length time.Duration
	until  time.Time
}

// Served records a response that is no failure.
func (s *Subjects) Served(subject uint32, now time.Time) {
	delete(s.avoided, subject)
	*s = Subjects{avoided: s.avoided, servedAt: now}
}

// RunWith returns the current run as it would be after one more failure.
func (s *Subjects) RunWith(subject uint32, now time.Time) Run {
	run := s.run
	if run.failures == 0 {
		run.since = now
	}
	run.failures++
	run.spread.Add(subject)
	return run
}

// Rejected records a failure after which the subject may return at once.
func (s *Subjects) Rejected(subject uint32, now time.Time) { s.run = s.RunWith(subject, now) }

// Failed records a failure after which the subject should avoid the backend, for at least the given time.
func (s *Subjects) Failed(subject uint32, least time.Duration, now time.Time) {
	s.Rejected(subject, now)
	if s.avoided == nil {
		s.avoided = make(map[uint32]avoidance)
	}
	maps.DeleteFunc(s.avoided, func(_ uint32, a avoidance) bool { return now.Sub(a.until) > maxAvoidance })
	if a := s.avoided[subject]; !now.Before(a.until) && len(s.avoided) < maxSubjects {
		length := backoff.Next(a.length, minAvoidance, maxAvoidance)
		s.avoided[subject] = avoidance{length, now.Add(max(length, least))}
	}
}

// Avoided reports whether a call with the subject should go to another backend.
func (s *Subjects) Avoided(subject uint32, now time.Time) bool {
	return now.Before(s.avoided[subject].until)
}

// Widespread reports whether several subjects have failed.
func (r Run) Widespread() bool { return r.spread.Wide() }

// WorseThan reports whether the backend keeps failing while another one serves calls and has no failing subject.
func (r Run) WorseThan(other *Subjects) bool {
	for _, a := range other.avoided {
		if a.until.After(r.since) {
			return false
		}
	}
	return r.failures >= suspectRun && !other.servedAt.Before(r.since)
}
