package congestion

import (
	"math"
	"slices"
	"time"
)

// A service that is full fails the calls that have the most company. A broken page or a deployment fails them at any concurrency.

const (
	// A ceiling first rests for firstRest, or for restAfterCrash. Each further failure multiplies that by restGrowth, up to maxRest.
	firstRest, restAfterCrash, maxRest = time.Second, 16 * time.Second, 10 * time.Minute
	restGrowth                         = 4
	// minFailures is how many of the latest outcomes must be failures.
	minFailures = 3
	// A crash breaks minBroken calls. A proxy whose application is down breaks calls at once, so it takes a burst of minRefused of those.
	minBroken, minRefused = 4, 32
)

// failures holds the latest outcomes of a backend's calls.
type failures struct {
	latest   [16]outcome // a ring
	count    int
	failedAt time.Time
	rest     time.Duration

	peak    int       // the most company that a success has lately had
	peakAt  time.Time // when that was
	risenAt time.Time // when peak last rose
	high    int       // the most company of a call that has started within about a second
	highAt  time.Time

	broken    int       // calls since the latest success
	crashedAt time.Time // or restarted
	recordAt  time.Time // the latest crash under more load than the backend had borne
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
	f.broken = 0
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

// failed returns the evidence of a failure that is no crash. ceiling is the state of the limit that it concerns.
func (f *failures) failed(c *Call, ceiling state, now time.Time) evidence {
	kindWorks := c.Usual > 0 && now.Sub(c.kind.servedAt) < time.Second+2*c.Longest
	if !kindWorks || c.lane == polling || c.sent.Before(f.failedAt) { // calls that fail together count once
		return evidence{}
	}
	f.failedAt = now
	f.add(outcome{c.total, true})
	least, ok := f.crowded()
	if !ok {
		return evidence{}
	}
	switch ceiling {
	case open:
		f.rest = firstRest
	case rising:
		f.rest = min(restGrowth*f.rest, maxRest)
	}
	f.count = 0
	return evidence{isFull, least, f.rest}
}

// isCrash records a call that no application has answered. It reports whether the backend has just lost all of its calls.
func (f *failures) isCrash(c *Call, running []*Call) bool {
	if c.sent.Sub(f.crashedAt) < time.Second || c.Result.Took <= leastDelay && f.high < minRefused {
		return false
	}
	f.broken++
	survives := func(other *Call) bool { return other.sent.Before(c.sent) && !other.Exempt() }
	return f.broken >= minBroken && !slices.ContainsFunc(running, survives)
}

// crashed returns the evidence of a crash. A restart looks the same, so only a second one under a new peak of load counts. A crash under a
// load that the backend has borne for a while shows that a ceiling does not prevent crashes.
func (f *failures) crashed(now time.Time) evidence {
	const lately = 5 * time.Second // a server may answer quick calls until just before it crashes
	f.broken, f.crashedAt = 0, now
	if nearNewPeak := f.high > f.peak-f.peak/8 && now.Sub(f.risenAt) < lately; f.high <= f.peak && !nearNewPeak {
		return evidence{verdict: refuted}
	}
	again := now.Sub(f.recordAt) < 2*maxRest
	f.recordAt, f.peak, f.peakAt, f.count = now, 0, now, 0
	if !again {
		f.rest = firstRest
		return evidence{}
	}
	f.rest = min(max(restGrowth*f.rest, restAfterCrash), maxRest)
	return evidence{isFull, (f.high + 1) / 2, f.rest} // a crash costs far more than a rejection
}
