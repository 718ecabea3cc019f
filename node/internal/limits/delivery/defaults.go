package delivery

import (
	"net/http"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/hold"
	"github.com/aquifer-fleet/aquifer/node/job"
)

const (
	// JobRetries replaces job.DefaultMaxRetries for a job from POST /jobs for which nothing waits. They last about 35
	// minutes. The number is stored with the job, so a job that v0.12.0 or an earlier release has accepted keeps 4.
	JobRetries = 14
	// AwaitedHeader marks the submissions of adapters, such as MCP and A2A, which keep job.DefaultMaxRetries.
	AwaitedHeader = "X-Aqueduct-Awaited"
)

// Endures reports whether a job has at least JobRetries without having set them. Call it after Rules.Apply.
func Endures(j *job.Job) bool { return j.Request.DefaultRetries && j.Request.MaxRetries >= JobRetries }

// ApplyAfter is Apply for a job whose latest attempt has failed. If that attempt is not worth JobRetries, the job
// has only job.DefaultMaxRetries for attempts like it. latest may or may not be recorded in s.
func (r Rules) ApplyAfter(s job.Snapshot, latest job.Attempt) job.Snapshot {
	if r.SetsRetries(s.Job) || !Endures(s.Job) || !retriesBriefly(latest) {
		return r.Apply(s)
	}
	others := latest.Number - 1 - s.State.Uncharged // the earlier attempts that have used a retry for another failure
	for _, a := range s.State.Attempts {
		if a.Number < latest.Number && retriesBriefly(a) {
			others--
		}
	}
	return WithRetries(s, min(job.DefaultMaxRetries+max(others, 0), s.Job.Request.MaxRetries))
}

// WithRetries returns s with another number of retries. The result must not be stored.
func WithRetries(s job.Snapshot, retries int) job.Snapshot {
	s.Job = new(*s.Job)
	s.Job.Request.MaxRetries = retries
	return s
}

// retriesBriefly reports whether waiting cannot fix a failure, or the job may hang or crash its server each time.
func retriesBriefly(a job.Attempt) bool {
	return a.Status == http.StatusNotImplemented || a.Error == job.Timeout || a.Error != "" && a.MaybeExecuted
}

// FailsWrite reports whether a response that is not retried fails a job, because its write was not applied.
func (r Rules) FailsWrite(s job.Snapshot, status int) bool {
	if status < http.StatusMultipleChoices || status >= http.StatusInternalServerError || r.AllowNon2xx {
		return false
	}
	method := s.Job.Request.Method
	writes := []string{http.MethodPost, http.MethodPut, http.MethodPatch, http.MethodDelete}
	if !Covers(s.Job) || !slices.Contains(writes, method) {
		return false
	}
	switch status {
	case http.StatusSeeOther, http.StatusNotModified:
		return false
	case http.StatusNotFound, http.StatusGone:
		return method != http.MethodDelete
	case http.StatusConflict, http.StatusPreconditionFailed: // the job's own earlier attempt may be the cause
		return !slices.ContainsFunc(s.State.Attempts, mayHaveRun)
	}
	return true
}

// mayHaveRun reports whether the target may have applied a failed attempt. Even a quick 502 can follow a crash.
func mayHaveRun(a job.Attempt) bool {
	f := hold.OfStatus(a.Status, time.Duration(a.DurationMS)*time.Millisecond)
	return a.MaybeExecuted || a.Status == http.StatusBadGateway || f == hold.GaveUp || f == hold.Ran
}
