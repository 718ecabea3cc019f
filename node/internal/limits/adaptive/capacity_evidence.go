package adaptive

import "time"

// capacityEvidence decides whether the rejections of plain calls show a backend's capacity. A deployment or one broken page causes
// rejections too, at any concurrency.
type capacityEvidence struct {
	servedWith int       // the highest concurrency at which a call has lately been served
	servedAt   time.Time // when that was

	holds   bool // rejections have started the search
	until   time.Time
	holdFor time.Duration // doubles while rejections return
}

// observe returns what counts of a call that has started with the given number in flight.
func (e *capacityEvidence) observe(s Sample, inFlight int, now time.Time) Sample {
	switch {
	case s.Outcome == Served && (inFlight >= e.servedWith || now.Sub(e.servedAt) > stallTime):
		e.servedWith, e.servedAt = inFlight, now
	case s.Outcome == Overloaded && inFlight <= e.servedWith:
		return Sample{}
	}
	return s
}

// hold records that a rejection has lowered the limit.
func (e *capacityEvidence) hold(now time.Time) {
	if now.Sub(e.until) > stallTime { // the limit has risen without a rejection meanwhile
		e.holdFor = 0
	}
	e.holdFor = min(max(2*e.holdFor, time.Second), memory)
	e.holds, e.until = true, now.Add(e.holdFor)
}
