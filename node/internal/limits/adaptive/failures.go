package adaptive

import (
	"math"
	"time"
)

// A service that is full fails the calls that have the most company. A broken page or a deployment fails them at any concurrency.

const (
	// A ceiling first rests for firstRest, or for restAfterCrash. Each further failure multiplies that by restGrowth, up to maxRest.
	firstRest, restAfterCrash, maxRest = time.Second, 16 * time.Second, 10 * time.Minute
	restGrowth                         = 4
	// minFailures is how many of the latest outcomes must be failures, unless one had more company than any success.
	minFailures = 3
)

// failures holds the latest outcomes of a backend's calls.
type failures struct {
	latest [16]outcome // a ring
	count  int

	peak     int       // the most company that a success has lately had
	peakAt   time.Time // when that was
	high     int       // the most company of a call that has started within about a second
	highAt   time.Time
	risenAt  time.Time // when peak last rose
	failedAt time.Time
	rest     time.Duration
}

type outcome struct {
	company int
	failed  bool
}

func (f *failures) add(o outcome) {
	f.latest[f.count%len(f.latest)] = o
	f.count++
}

func (f *failures) started(c *Call, now time.Time) {
	if c.total >= f.high || now.Sub(f.highAt) > time.Second {
		f.high, f.highAt = c.total, now
	}
}

func (f *failures) served(c *Call, now time.Time) {
	if c.total > f.peak {
		f.risenAt = now
	}
	if c.total >= f.peak || now.Sub(f.peakAt) > memory {
		f.peak, f.peakAt = c.total, now
	}
	c.kind.servedAt = now
	f.add(outcome{company: c.total})
}

// crowded reports whether several calls have failed, and each had more company than nearly all successes. It returns the least.
func (f *failures) crowded() (least int, ok bool) {
	latest := f.latest[:min(f.count, len(f.latest))]
	failed, asCrowded := 0, 0
	least = math.MaxInt
	for _, o := range latest {
		if o.failed {
			failed, least = failed+1, min(least, o.company)
		}
	}
	for _, o := range latest {
		if !o.failed && o.company >= least {
			asCrowded++
		}
	}
	return least, failed >= minFailures && 8*asCrowded < len(latest)-failed
}

// isRecord reports whether a failure had more company than any success. A server may answer quick calls until just before it crashes.
func (f *failures) isRecord(company int, broke bool, now time.Time) bool {
	const lately = 5 * time.Second
	nearNewPeak := broke && company > f.peak-f.peak/8 && now.Sub(f.risenAt) < lately
	return company > f.peak || nearNewPeak
}

// failed lowers the ceiling if a failure shows that the backend was full. A call that no application has answered shows a crash,
// unless it has failed at once.
func (p *Plain) failed(c *Call, s Sample, now time.Time) {
	f, broke, refused := &p.failures, s.Broke && c.Result.Took > leastDelay, s.Broke && c.Result.Took <= leastDelay
	kindWorks := c.Usual > 0 && (broke || now.Sub(c.kind.servedAt) < time.Second+2*c.Longest)
	if !kindWorks || c.lane == polling || c.sent.Before(f.failedAt) { // calls that fail together count once
		return
	}
	company := c.total
	if broke { // the call that has caused the crash may end later
		company = max(company, f.high)
	}
	f.failedAt = now
	f.add(outcome{company, true})
	if least, ok := f.crowded(); ok {
		company = least
	} else if refused || !f.isRecord(company, broke, now) {
		return
	}
	if p.ceiling.state == open {
		f.rest = 0
	}
	if p.ceiling.state != resting {
		f.rest = min(max(restGrowth*f.rest, firstRest), maxRest)
	}
	if broke { // a crash costs far more than a rejection
		company, f.rest = (company+1)/2, max(f.rest, restAfterCrash)
	}
	p.ceiling.lower(company, fromFailures, f.rest, now)
	f.peak, f.peakAt, f.count, p.heldAt = company-1, now, 0, now
}
