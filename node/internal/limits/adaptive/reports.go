package adaptive

import (
	"cmp"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/backoff"
	"github.com/aquifer-fleet/aquifer/internal/provider/modelapi"
)

// A report is an inference server's own count of its running and waiting requests. It shows room within milliseconds, whereas a probe
// needs two rounds of responses. Reports therefore overrule the search, which goes on only where they say nothing.

const (
	// Reports are ReportInterval apart while the server runs more and more requests. Otherwise that time doubles up to maxReportInterval.
	ReportInterval, maxReportInterval = 50 * time.Millisecond, 500 * time.Millisecond
	// A server without counts is asked again after a time that doubles from minReportRetry to maxReportRetry.
	minReportRetry, maxReportRetry = time.Second, 10 * time.Minute

	// MinBatch is the number of running requests that shows continuous batching. llama.cpp and Ollama have up to four slots by default.
	MinBatch = 5
	// minSpare is the least number of requests beyond the running ones that keeps a batching server busy.
	minSpare = 3
	// peakMemory is how long the most running requests count as the server's capacity.
	peakMemory = time.Minute
	// replicaMemory is how long a fall of the progress counter is evidence of several replicas.
	replicaMemory = 10 * time.Minute
)

// WithSpare returns the limit for a server that runs n requests. The spare ones keep it busy, and show whether it can run more.
func WithSpare(n int) int {
	if n < MinBatch {
		return n + 1
	}
	return n + max(minSpare, n/4)
}

type reports struct {
	reading         bool // between StartReports and the last Report
	retryAt         time.Time
	retry, interval time.Duration
	slots           int // of the server, or 0 if they are unknown

	// peak is the most requests that the server has lately run. Fewer may run for a while, as long as others wait for a long prompt.
	peak   int
	peakAt time.Time

	progress int64        // of the latest report
	fellAt   [2]time.Time // the last two times that it was lower than before, oldest first
}

// fromReplicas records a load's progress, and reports whether several servers share the address. One server's counter falls only once, at
// a restart. The counts cannot show replicas, because a balancer may pile all requests on one of them.
func (r *reports) fromReplicas(load modelapi.Load, now time.Time) bool {
	if load.Progress < r.progress {
		r.fellAt = [2]time.Time{r.fellAt[1], now}
	}
	r.progress = load.Progress
	return now.Sub(r.fellAt[0]) < replicaMemory
}

// wantsReports reports whether half of the limit is in use. That includes the queue which a doubling may have caused.
func (l *Limit) wantsReports() bool { return l.inFlight > 1 && 2*l.inFlight > l.Value() }

// ReportsDue reports whether StartReports would succeed.
func (l *Limit) ReportsDue(now time.Time) bool {
	return !l.reports.reading && l.wantsReports() && !now.Before(l.reports.retryAt)
}

// StartReports reports whether the caller must wait for ReportInterval, ask the server for its load, and pass that to Report.
func (l *Limit) StartReports(now time.Time) bool {
	if !l.ReportsDue(now) {
		return false
	}
	l.reports.reading, l.reports.interval = true, 0
	return true
}

// Report applies a server's load. It returns the time until the caller must report again, or 0 if no more reports are needed.
func (l *Limit) Report(load modelapi.Load, now time.Time) (next time.Duration) {
	r, before := &l.reports, l.Value()
	r.slots = cmp.Or(load.Slots, r.slots)
	if load.Running > r.slots {
		r.slots = 0
	}
	if !load.Counted {
		l.raiseTo(load.Slots, finding{running: load.Slots})
		r.retry = backoff.Next(r.retry, minReportRetry, maxReportRetry)
		r.reading, r.retryAt, r.progress = false, now.Add(r.retry), 0
		return 0
	}
	growing := load.Running > r.peak+r.peak/8
	if load.Running >= r.peak || now.Sub(r.peakAt) > peakMemory {
		r.peak, r.peakAt = load.Running, now
	}
	if r.fromReplicas(load, now) && (load.Waiting > 0 || r.slots > 0) { // this replica's capacity is known, and there is at least one more
		l.raiseTo(2*max(r.peak, r.slots), finding{replicas: true})
	} else {
		l.applyCounts(load, growing)
	}
	if growing || l.Value() > before+before/8 {
		r.interval = 0
	}
	r.retry, r.interval = 0, backoff.Next(r.interval, ReportInterval, maxReportInterval)
	if r.reading = l.wantsReports() || l.Value() > before; !r.reading { // the requests that a higher limit admits have yet to start
		return 0
	}
	return r.interval
}

// applyCounts doubles a limit whose requests all run, and removes the server's queue if they do not.
func (l *Limit) applyCounts(load modelapi.Load, growing bool) {
	r := &l.reports
	limit := WithSpare(r.peak)
	switch {
	case r.slots > 0:
		limit = r.slots
	case load.Waiting == 0 && load.Running >= l.Value():
		limit = 2 * load.Running
	}
	// Counts that omit many requests are old, or those of one replica behind another balancer. They can only show room.
	complete := load.Running > 0 && 4*(load.Running+load.Waiting) >= 3*l.inFlight
	if load.Waiting == 0 || !complete || l.last.rejectedAt > 0 {
		l.raiseTo(limit, finding{running: max(r.peak, r.slots)})
		return
	}
	l.moveTo(limit, finding{running: load.Running, waiting: load.Waiting})
	l.plan.rest, l.settled = restWhenFull*(limit+minResponses), !growing
}
