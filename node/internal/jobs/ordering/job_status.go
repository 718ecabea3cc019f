package ordering

import (
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
)

// Covers reports whether a job is in the care of s. Like StatusOf and MostlyParked, it allows a nil s.
func (s *Sequencer) Covers(j *job.Job) bool { return j.Request.Ordered() && s != nil }

// StatusOf returns the status of a job's order key, which is zero if it has none.
func (s *Sequencer) StatusOf(j *job.Job) (status Status) {
	if s.Covers(j) {
		status, _ = s.Status(j.Request.OrderHash())
	}
	return status
}

// MostlyParked reports whether an unfinished job has been parked for most of its wait since the given time.
func (s *Sequencer) MostlyParked(j *job.Job, since time.Time) bool {
	if !s.Covers(j) {
		return false
	}
	status := s.StatusOf(j)
	released := time.UnixMilli(status.ReleasedAt)
	return status.Current != j.ID || released.Sub(since) > time.Since(released)
}
