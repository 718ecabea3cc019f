package congestion

import (
	"math"
	"slices"
	"time"
)

// A call is late if it takes clearly longer than those of its kind that had the least company. One late call may just be a large one. If
// all calls of a kind are late for a while, they wait in the backend, and the calls that end meanwhile show the length of that queue.

const (
	// leastDelay is the wait that never makes a call or a ping late.
	leastDelay = 40 * time.Millisecond
	// A kind shows a queue once minLate calls in a row have been late, for minLateTime.
	minLate, minLateTime = 4, time.Second
	// A call may be on time by luck if less than luckyShare of about the latest shareCalls were.
	// Below healthyShare, the kind may have become slower although its quickest calls are on time.
	luckyShare, healthyShare, shareCalls = 0.4, 0.6, 16
	// fewCalls is a company that a lower limit can hardly reduce.
	fewCalls = 4
	// Calls that queue are faster with clearlyLess times less company. Pings and short calls vary more, and need farLess.
	farLess, clearlyLess = 4.0, 2.0
	// restAfterQueue is how long a limit does not rise after late calls have lowered it.
	restAfterQueue = time.Second
)

// lateness is the evidence of one kind of call.
type lateness struct {
	seesQueue   bool        // it has been late enough to lower a limit
	promptAt    time.Time   // when the latest call was sent that was on time
	promptShare float64     // the share of the latest calls that were on time
	promptKin   int         // the kin of the call at promptAt
	late        []time.Time // when the first late calls since then were sent
	lateAt      time.Time   // when the latest was found
	fits        [4]int      // how many calls fit, according to the latest late ones that have ended
	relief      relief
	wasted      int     // calls since the latest one on time whose clients left before they were late
	slowdown    float64 // see sharedProcessor; the logarithm of a factor
}

// suspect reports whether the calls of a kind may be waiting in the backend.
func (l *lateness) suspect(now time.Time) bool {
	return len(l.late) >= minLate && now.Sub(l.lateAt) < pollTime
}

// onTime drops the evidence of the calls that one has overtaken, unless it was lucky: few calls are on time, and it has passed most of its
// kin. Many connection pools let a new call take a connection that has just come back.
func (l *lateness) onTime(c *Call) {
	l.promptShare += 1.0 / shareCalls
	lucky := l.promptShare < luckyShare && c.kind.allEnds < c.halfAhead
	if !lucky && !c.sent.Before(l.promptAt) {
		l.late = slices.DeleteFunc(l.late, func(at time.Time) bool { return !at.After(c.sent) })
		l.promptAt, l.promptKin, l.wasted = c.sent, c.kin, 0
		if l.promptShare >= healthyShare {
			l.relief = relief{}
		}
	}
}

// mark reports whether a late call is evidence: it had company, and no later call of its kind has been on time.
func (l *lateness) mark(c *Call, now time.Time) bool {
	isEvidence := max(c.company, c.kin) > 1 && c.sent.After(l.promptAt)
	if isEvidence && !c.late {
		if l.lateAt = now; len(l.late) < 4*minLate {
			l.late = append(l.late, c.sent)
		}
	}
	c.late = true
	return isEvidence
}

// stands reports whether the kind has been late for long enough to show a queue.
func (l *lateness) stands(lateAfter time.Duration, now time.Time) bool {
	return len(l.late) >= minLate && now.Sub(l.late[0]) >= minLateTime+lateAfter
}

// shortCallsExplain reports whether a wait was mostly for the work of the short calls that ended meanwhile, as in an event loop. With more
// than a few calls in flight, far more work than that has run in parallel, and explains nothing.
// ending is the work of one more, whose end the node may not have seen yet.
func shortCallsExplain(wait, work, ending time.Duration, company int) bool {
	const begunEarlier = 200 * time.Millisecond
	return work+ending > wait*3/4 && (company <= fewCalls || work < 2*wait+begunEarlier)
}

// fitting returns how much company would have let a call start after one end. ends were counted during all of took.
func fitting(company, ends int, took, usual time.Duration) int {
	whileWaiting := int(math.Round(float64(ends) * (1 - usual.Seconds()/took.Seconds())))
	return max(company+1-max(whileWaiting, 1), company/2)
}

// mostFitting records a result of fitting, and returns the highest of the latest ones.
func (l *lateness) mostFitting(fits int) int {
	copy(l.fits[1:], l.fits[:])
	l.fits[0] = fits
	return slices.Max(l.fits[:])
}

// slowByItself reports whether a late call refutes the kind's evidence, and drops that. It does if less company has brought no relief. It
// also does if it was very late with no more company than calls on time, as long polls are when events stop.
func (l *lateness) slowByItself(c *Call, unheld bool, now time.Time) bool {
	lingers := unheld && c.Result.Took > pollTime && max(c.kin, c.kind.kin()) <= l.promptKin+l.promptKin/4+1
	company, total, factor := max(c.company, c.kin), c.Result.Company, clearlyLess
	if c.isOwnCompany() {
		company, total = max(c.kin, 1), max(c.kin, 1)
	} else if c.lane == short {
		factor = farLess
	}
	if !lingers && !l.relief.isAbsent(company, total, c.Result.Took, factor) {
		return false
	}
	*l = lateness{promptAt: now, promptKin: c.kin}
	return true
}

// noteHangUp counts a call once if its client has left.
func (l *lateness) noteHangUp(c *Call) {
	if !c.gone && c.abandoned.Load() {
		if c.gone = true; !c.late && c.lane == ordinary {
			l.wasted++
		}
	}
}

// isWasted reports whether the clients of a kind all leave before even an idle backend would respond.
func (k *kindState) isWasted(now time.Time) bool {
	return k.lateness.wasted >= minLate && now.Sub(k.servedAt) > pollTime
}

// sharedProcessor follows calls with Call.Computes, which share processors and memory. They show room unless they are slower on average than
// with the least company. After a round in which they clearly are, one call fewer fits.
func (l *lateness) sharedProcessor(c *Call) evidence {
	const samples, slower, clearlySlower = 4, 0.15, 0.3
	if c.Usual > 0 {
		l.slowdown += (math.Log(c.Result.Took.Seconds()/(c.Usual+leastDelay).Seconds()) - l.slowdown) / samples
	}
	switch limit := &c.kind.limit; {
	case l.slowdown > clearlySlower && limit.value > firstComputing && c.sent.After(limit.changedAt):
		return evidence{isFull, limit.value - 1, 4 * c.Usual}
	case l.slowdown > slower:
		return evidence{}
	}
	return evidence{verdict: hasRoom}
}
