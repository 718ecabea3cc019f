// Package traffic reports what takes the time of a route's backends, and who asks for it. It keeps five minutes, in fixed memory for any
// number of clients and paths. Its counts decide nothing.
package traffic

import (
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/kinds"
	"github.com/aquifer-fleet/aquifer/internal/network/useragent"
	"github.com/aquifer-fleet/aquifer/internal/wire/trafficwire"
)

const (
	// The recorder keeps this many intervals of intervalTime.
	intervals, intervalTime = 30, 10 * time.Second
	// longWait is the wait from which a request counts as delayed, and a client that leaves as one that has given up.
	longWait = time.Second
)

// The dimensions by which requests are counted.
const (
	byKind = iota
	byUser
	byAgent
	byNetwork
	dimensions
)

// Request is a request that has ended.
type Request struct {
	// Kind is the scheduler's kind of a plain call, or nil. Method and Target are the arguments of kinds.Parse.
	Kind           *kinds.Kind
	Method, Target string
	// Name replaces the label of Kind, as for a model call.
	Name string

	User, UserAgent string
	Page            bool // it asks for a page, and not for an asset or data

	Wait, Work time.Duration // in the queue, and at the backend
	Response   time.Duration // at the backend, until the response began
	Sent       bool
	Left       bool // its client has left before the response
	Rejected   bool
	Responded  bool // a backend has
	Unreached  bool // no backend has accepted a connection
	Failed     bool // with a status of 5xx, or without a response
	Refused    bool // see Refuses
	Status     int
}

// interval counts the requests that have ended in one intervalTime.
type interval struct {
	start       time.Time
	all, visits trafficwire.Counts
	rows        [dimensions][]trafficwire.Row // set when the next interval begins
}

// Recorder counts the requests of one route. The zero Recorder is ready for use. It is safe for concurrent use.
type Recorder struct {
	mu       sync.Mutex
	history  []interval           // oldest first; the last is the current one
	tables   [dimensions]topTable // of the current interval
	lifetime trafficwire.Counts
	labels   labels
	overload overload

	unreached   int // the requests that were Unreached since the latest response
	unreachedAt time.Time
	failedAt    time.Time // zero if a later request has succeeded

	failureStatus int // of the latest request that has failed or was refused
}

// Record counts a request, and returns the label of its kind. If watch is set, the caller must call Check after CheckInterval.
func (r *Recorder) Record(q *Request, now time.Time) (kind string, watch bool) {
	agent, counts := useragent.Name(q.UserAgent), q.counts()
	r.mu.Lock()
	defer r.mu.Unlock()
	if q.Responded {
		r.unreached = 0
	} else if q.Unreached {
		r.unreached++
		r.unreachedAt = now
	}
	if q.Failed {
		r.failedAt = now
	} else if q.Responded {
		r.failedAt = time.Time{}
	}
	if q.Failed || q.Refused {
		r.failureStatus = q.Status
	}
	label := r.labels.of(q)
	switch {
	case q.Sent:
		label.cost.add(counts.BackendSeconds)
		r.labels.anyCost.add(counts.BackendSeconds)
	case counts.GaveUp+counts.Rejected > 0:
		counts.UnsentSeconds = r.labels.costOf(label)
	}
	current := r.intervalAt(now)
	current.all.Add(&counts)
	r.lifetime.Add(&counts)
	if q.Page && agent == useragent.Browsers {
		current.visits.Add(&counts)
	}
	for dimension, name := range [dimensions]string{label.text, q.User, agent, networkOf(q.User)} {
		r.tables[dimension].add(name, &counts)
	}
	return label.text, r.overload.note(&counts, now)
}

// Unreachable reports whether three requests in a row could not connect to a backend, the latest within a minute.
func (r *Recorder) Unreachable(now time.Time) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.unreached >= 3 && now.Sub(r.unreachedAt) < time.Minute
}

// LatestFailed reports whether a request has failed within a minute, and none has succeeded since.
func (r *Recorder) LatestFailed(now time.Time) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return now.Sub(r.failedAt) < time.Minute
}

func (q *Request) counts() trafficwire.Counts {
	c := trafficwire.Counts{Requests: 1, BackendSeconds: q.Work.Seconds()}
	if q.Sent {
		c.Sent = 1
	}
	if q.Failed {
		c.Failed = 1
	}
	if q.Refused {
		c.Refused = 1
	}
	if q.Kind != nil { // a model call is slow by nature
		c.SlowestSeconds = min(q.Response, q.Work).Seconds()
	}
	switch {
	case q.Rejected:
		c.Rejected = 1
	case q.Left && q.Wait+q.Work >= longWait:
		c.GaveUp = 1
	case q.Wait >= longWait:
		c.Delayed, c.WaitSeconds = 1, q.Wait.Seconds()
	default:
		c.WaitSeconds = q.Wait.Seconds()
	}
	return c
}

// intervalAt returns the current interval, and begins a new one if its time is over.
func (r *Recorder) intervalAt(now time.Time) *interval {
	if n := len(r.history); n > 0 {
		latest := &r.history[n-1]
		if now.Sub(latest.start) < intervalTime {
			return latest
		}
		for dimension := range r.tables {
			latest.rows[dimension] = r.tables[dimension].top(keptRows)
			clear(r.tables[dimension].rows)
		}
	}
	if len(r.history) == intervals {
		r.history = append(r.history[:0], r.history[1:]...)
	}
	r.history = append(r.history, interval{start: now.Truncate(intervalTime)}) // all nodes have the same boundaries
	return &r.history[len(r.history)-1]
}

// recent returns the intervals that have begun within the given time.
func (r *Recorder) recent(span time.Duration, now time.Time) []interval {
	for i := range r.history {
		if now.Sub(r.history[i].start) <= span {
			return r.history[i:]
		}
	}
	return nil
}

// Totals returns the counts since the start of the node, and whether the route is overloaded.
func (r *Recorder) Totals() (_ trafficwire.Counts, overloaded bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.lifetime, !r.overload.since.IsZero()
}
