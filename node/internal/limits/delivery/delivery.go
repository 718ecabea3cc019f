// Package delivery holds what an entry of the YAML file says about delivering jobs and webhooks: max_retries, require_2xx and
// max_concurrent_per_tenant. defaults.go has the rules for jobs whose entry says nothing.
//
// The rules are never stored with a job. Each attempt reads them, so that a reload reaches the jobs that already wait.
//
// A response that require_2xx rejects does not slow its tenant down.
package delivery

import (
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
)

// Rules are the settings of one target, or of one webhook receiver. The zero value changes nothing.
type Rules struct {
	MaxRetries             int // -1 means no limit
	HasMaxRetries          bool
	Require2xx             bool
	AllowNon2xx            bool // require_2xx is set to false
	MaxConcurrentPerTenant int  // 0 means no limit
}

// Covers reports whether a target's rules apply to a job. They do not if a client or a batch expects the target's own response.
func Covers(j *job.Job) bool {
	return j.Request.Route == "" && j.Request.BatchLine == nil && !j.Direct
}

// SetsRetries reports whether a job takes its retries from the rules.
func (r Rules) SetsRetries(j *job.Job) bool {
	return r.HasMaxRetries && j.Request.DefaultRetries && Covers(j)
}

// Apply returns s with the job's retries in effect. The result must not be stored.
//
// With at least job.DefaultMaxRetries, the job keeps the free attempts of the default. A lower number acts
// as if the job had set it.
func (r Rules) Apply(s job.Snapshot) job.Snapshot {
	if r.SetsRetries(s.Job) {
		s = WithRetries(s, r.MaxRetries)
		s.Job.Request.DefaultRetries = r.MaxRetries < 0 || r.MaxRetries >= job.DefaultMaxRetries
	}
	return s
}

// WebhookRetries returns the number of retries of a job's webhook.
func (r Rules) WebhookRetries(j *job.Job) int {
	switch own := j.Request.WebhookMaxRetries; {
	case own != nil:
		return *own
	case r.HasMaxRetries:
		return r.MaxRetries
	}
	return job.DefaultWebhookMaxRetries
}

// MayRetryWebhook is job.Snapshot.MayRetryWebhook under the rules. With -1, a webhook that is redelivered after its 24 hours still
// gets the default attempts.
func (r Rules) MayRetryWebhook(s job.Snapshot, attempts, defaultAttempts int, at time.Time) bool {
	if !r.HasMaxRetries || s.Job.Request.WebhookMaxRetries != nil {
		return s.MayRetryWebhook(attempts, defaultAttempts, at)
	}
	s.Job = new(*s.Job)
	s.Job.Request.WebhookMaxRetries = &r.MaxRetries
	return s.MayRetryWebhook(attempts, defaultAttempts, at) || r.MaxRetries < 0 && attempts < defaultAttempts
}

// Source returns the rules of a host. A nil Source has none.
type Source func(host string) Rules

// For returns the rules of a host.
func (src Source) For(host string) Rules {
	if src == nil {
		return Rules{}
	}
	return src(host)
}

// Of returns the rules of a job's target.
func (src Source) Of(j *job.Job) Rules { return src.For(job.Lane{Target: j.Request.Target()}.Host()) }
