package queue

import (
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// Demand describes the use of a host's configured limits. The host's http and https targets each have a limiter, so every field
// is the maximum over those targets and over the limiter of the whole host.
type Demand struct {
	Waiting  bool      // a job waits for the rate, the concurrency limit or the cost budget
	InFlight int       // concurrency slots in use
	Excess   int       // slots in use beyond the configured limit, which has been lowered
	Started  uint64    // requests since the queue last had no record of the host
	LastUsed time.Time // when a request last started or ended; zero if none has
}

// Demand returns the current use of a host's limits.
func (q *Queue) Demand(host string) Demand {
	var d Demand
	q.eachAt(host, func(t *target) {
		t.mu.Lock()
		defer t.mu.Unlock()
		d.add(t.pace.Budget(), t.waitsForLimits())
	})
	if limiter := q.cfg.HostLimits.Find(host); limiter != nil {
		usage := limiter.Usage()
		d.add(&usage.Budget, usage.Waiting)
	}
	return d
}

func (d *Demand) add(b *pace.Budget, waiting bool) {
	d.Waiting = d.Waiting || waiting
	d.InFlight, d.Excess = max(d.InFlight, b.InFlight()), max(d.Excess, b.Excess())
	d.Started = max(d.Started, b.Started())
	if b.LastUsed().After(d.LastUsed) {
		d.LastUsed = b.LastUsed()
	}
}

// WaitingHosts returns the hosts whose Demand is Waiting. It may list a host twice.
func (q *Queue) WaitingHosts() []string {
	hosts := q.cfg.HostLimits.WaitingHosts()
	if q.counts.waiting.Load() == 0 {
		return hosts
	}
	q.each(func(t *target) {
		t.mu.Lock()
		defer t.mu.Unlock()
		if t.waitsForLimits() {
			hosts = append(hosts, t.host)
		}
	})
	return hosts
}

// Rebalance reloads the settings of one host after this node's share of its limits has changed. The new rates apply from now
// on, and not to the time since the last request.
func (q *Queue) Rebalance(host string) {
	q.cfg.HostLimits.Reconfigure(host)
	q.eachAt(host, func(t *target) {
		t.mu.Lock()
		t.pace.Advance(time.Now())
		t.mu.Unlock()
		t.configure(false)
	})
}

func (t *target) waitsForLimits() bool { return !t.paused && t.pace.Len()+t.inTree() > 0 }

// eachAt calls do for every known target of a host.
func (q *Queue) eachAt(host string, do func(*target)) {
	for _, name := range job.TargetsAt(host) {
		if t := q.find(name); t != nil {
			do(t)
		}
	}
}
