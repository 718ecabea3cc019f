// Package jobmetrics records attempts and finished jobs by target and by tenant, with a bounded number of label values.
//
// The series of a target are resolved once and cached. Recording takes one map read and allocates nothing.
package jobmetrics

import (
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/aquifer-fleet/aquifer/node/job"
)

// Recorder holds the metrics of a node's jobs. It is safe for concurrent use. A nil Recorder records nothing.
type Recorder struct {
	totals    totals
	jobs      *prometheus.CounterVec // collected by Gauges
	attempts  *prometheus.CounterVec
	durations *prometheus.HistogramVec
	targets   *labelCache[Target]
	tenants   *labelCache[tenant] // nil without tenant labels
}

// Target holds the series of one value of the target label. A nil Target records nothing.
type Target struct {
	label    string
	attempts [len(statusClasses)]prometheus.Counter
	jobs     [len(outcomes)]prometheus.Counter
	// durations are created on first use, because a histogram has many series and most targets never see an expiry.
	durations [len(outcomes)]func() prometheus.Observer
	fairness  fairness
	usedAt    atomic.Int64        // when the series were created or a job last ended, in Unix ms
	tenants   *labelCache[tenant] // the Recorder's
	totals    *totals             // likewise
}

// totals holds the counters of all targets, which GET /stats reads in constant time.
type totals struct{ completed, cancelled, failed, failedAttempts atomic.Int64 }

// Totals counts the finished jobs of all targets, and the attempts without a status below 400.
type Totals struct{ Completed, Cancelled, Failed, FailedAttempts int64 }

// Totals returns the current totals.
func (r *Recorder) Totals() Totals {
	t := &r.totals
	return Totals{Completed: t.completed.Load(), Cancelled: t.cancelled.Load(), Failed: t.failed.Load(), FailedAttempts: t.failedAttempts.Load()}
}

type tenant struct {
	jobs     prometheus.Counter
	duration prometheus.Observer
}

const (
	completed = iota
	failed
	expired
	abandoned
)

var outcomes = [...]string{completed: "completed", failed: "failed", expired: "expired", abandoned: "abandoned"}

const (
	class2xx = iota
	class3xx
	class4xx
	class429
	class5xx
	classError
	classAbandoned
)

var statusClasses = [...]string{
	class2xx: "2xx", class3xx: "3xx", class4xx: "4xx", class429: "429", class5xx: "5xx", classError: "error", classAbandoned: "abandoned",
}

// durationBuckets reach from a direct attempt to a day in the queue.
var durationBuckets = []float64{0.01, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60, 300, 900, 3600, 21600, 86400}

// New registers the metrics with r, except those of Gauges. tenantLabels adds the per-tenant metrics.
func New(r prometheus.Registerer, tenantLabels bool) *Recorder {
	auto, m := promauto.With(r), new(Recorder)
	if tenantLabels {
		m.tenants = newTenants(auto)
	}
	m.attempts = auto.NewCounterVec(prometheus.CounterOpts{
		Name: "aquifer_dispatch_attempts_total",
		Help: "Attempts at a target, by status class: 2xx, 3xx, 4xx, 429, 5xx, error if there was no response, or abandoned if a route's client left.",
	}, []string{"target", "status_class"})
	m.jobs = prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "aquifer_jobs_total",
		Help: "Finished jobs of a target, by outcome: completed, failed, expired, or abandoned if a route's client left. Any other cancelled job counts as failed.",
	}, []string{"target", "outcome"})
	m.durations = auto.NewHistogramVec(prometheus.HistogramOpts{
		Name: "aquifer_job_duration_seconds", Buckets: durationBuckets,
		Help: "Time from a job's acceptance to its end, including any delay, the wait in the queue and retries.",
	}, []string{"target", "outcome"})
	m.targets = newLabelCache(func(label string) *Target {
		t := &Target{label: label, tenants: m.tenants, totals: &m.totals}
		t.usedAt.Store(time.Now().UnixMilli())
		for i, class := range statusClasses {
			t.attempts[i] = m.attempts.WithLabelValues(label, class)
		}
		for i, outcome := range outcomes {
			t.jobs[i] = m.jobs.WithLabelValues(label, outcome)
			t.durations[i] = sync.OnceValue(func() prometheus.Observer { return m.durations.WithLabelValues(label, outcome) })
		}
		return t
	})
	return m
}

// deleteIdle deletes the series of the targets that the queue has forgotten. It spares those of a job that has ended without a queue,
// as a cancelled delayed job does.
func (r *Recorder) deleteIdle(inQueue map[string]bool) {
	r.targets.deleteFunc(func(name string, t *Target) bool {
		if inQueue[name] || time.Since(time.UnixMilli(t.usedAt.Load())) < time.Hour {
			return false
		}
		for _, class := range statusClasses {
			r.attempts.DeleteLabelValues(t.label, class)
		}
		for _, outcome := range outcomes {
			r.jobs.DeleteLabelValues(t.label, outcome)
			r.durations.DeleteLabelValues(t.label, outcome)
		}
		return true
	})
}

func newTenants(auto promauto.Factory) *labelCache[tenant] {
	jobs := auto.NewCounterVec(prometheus.CounterOpts{
		Name: "aquifer_tenant_jobs_total", Help: "Finished jobs of a user, whatever their outcome. It covers the first 1,000 users.",
	}, []string{"tenant"})
	durations := auto.NewHistogramVec(prometheus.HistogramOpts{
		Name: "aquifer_tenant_job_duration_seconds", Help: "Time from acceptance to end of a user's jobs.", Buckets: durationBuckets,
	}, []string{"tenant"})
	return newLabelCache(func(label string) *tenant {
		return &tenant{jobs: jobs.WithLabelValues(label), duration: durations.WithLabelValues(label)}
	})
}

// Target returns the series of a target, which is named as in job.Lane.
func (r *Recorder) Target(name string) *Target {
	if r == nil {
		return nil
	}
	return r.targets.get(name)
}

// Attempted counts an attempt that has ended.
func (t *Target) Attempted(a *job.Attempt) {
	if t == nil {
		return
	}
	class := statusClass(a)
	if t.attempts[class].Inc(); class >= class4xx {
		t.totals.failedAttempts.Add(1)
	}
}

// Abandoned counts an attempt that has ended because its client left. That is no failure of the target.
func (t *Target) Abandoned() {
	if t != nil {
		t.attempts[classAbandoned].Inc()
	}
}

func statusClass(a *job.Attempt) int {
	switch {
	case a.Error != "" || a.Status == 0:
		return classError
	case a.Status == http.StatusTooManyRequests:
		return class429
	case a.Status >= http.StatusInternalServerError:
		return class5xx
	case a.Status >= http.StatusBadRequest:
		return class4xx
	case a.Status >= http.StatusMultipleChoices:
		return class3xx
	default:
		return class2xx
	}
}

// Finished counts a job whose end has been stored.
func (t *Target) Finished(j *job.Job, end *job.End) {
	if t == nil {
		return
	}
	outcome := failed
	switch {
	case end.Status == job.Completed:
		outcome = completed
		t.fairness.add(j.Request.UserID, end.At)
	case end.Reason == string(job.DeadlineExceeded):
		outcome = expired
	case end.Reason == job.ReasonCancelled && j.Relayed():
		outcome = abandoned
	}
	switch {
	case outcome == completed:
		t.totals.completed.Add(1)
	case end.Reason == job.ReasonCancelled:
		t.totals.cancelled.Add(1)
	default:
		t.totals.failed.Add(1)
	}
	seconds := float64(max(end.At-j.CreatedAt, 0)) / 1000 // the job may come from a node whose clock is ahead
	t.usedAt.Store(end.At)
	t.jobs[outcome].Inc()
	t.durations[outcome]().Observe(seconds)
	if t.tenants != nil {
		user := t.tenants.get(j.Request.UserID)
		user.jobs.Inc()
		user.duration.Observe(seconds)
	}
}
