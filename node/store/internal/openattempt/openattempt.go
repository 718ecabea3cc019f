// Package openattempt defines what a job store records about an attempt that has begun and has no outcome yet.
package openattempt

import (
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
)

// Record is an open attempt. A store converts it to a struct with the same fields and with the tags of its own format.
type Record struct {
	Number    int
	StartedAt int64 // Unix ms
	Direct    bool  // as in job.State
	// Unqueued is set if the job started without queueing, so that it has no queue entry.
	Unqueued bool
}

// New returns the record that Begin writes for a job that enters the state next.
func New(next job.State, startedAt time.Time) Record {
	return Record{Number: next.Tried, StartedAt: startedAt.UnixMilli(), Direct: next.Direct}
}

// First returns the record that InsertBegun writes for a new job.
func First(j *job.Job, startedAt time.Time) Record {
	r := New(j.Begun(), startedAt)
	r.Unqueued = true
	return r
}

// Apply returns the state of a job whose stored state is s and whose attempt r is open.
func (r Record) Apply(s job.State) job.State {
	s.Tried, s.Direct = r.Number, r.Direct
	return s
}
