package adaptive

import (
	"math"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/ratemath"
)

// A call is late if it takes clearly longer than those of its kind that had the least company. One late call may just be a large one. If
// all calls of a kind are late for a while, they wait in the backend, and the calls that end meanwhile show the length of that queue.

const (
	// leastDelay is the wait that never makes a call or a ping late.
	leastDelay = 40 * time.Millisecond
	// A kind shows a queue once minLate calls in a row have been late, for minLateTime.
	minLate, minLateTime = 4, time.Second
	// restAfterQueue is how long a limit does not rise after late calls have lowered it.
	restAfterQueue = time.Second
)

// lateness is the evidence of one kind of call, or of pings.
type lateness struct {
	seesQueue bool        // it has been late enough to lower a limit
	promptAt  time.Time   // when the latest call was sent that was on time
	promptKin int         // that call's kin
	late      []time.Time // when the first late calls since then were sent
	lateAt    time.Time   // when the latest was found
	fits      [4]int      // how many calls fit, according to the latest late ones that have ended
	peak      load        // the late calls with the most company
	refuting  int         // late calls in a row that were as slow as peak, with far less company
}

// load is the duration of a call or ping, with its company: the ordinary calls or those of its kind, and all calls.
type load struct {
	company, total int
	took           time.Duration
}

// suspect reports whether the calls of a kind may be waiting in the backend.
func (l *lateness) suspect(now time.Time) bool {
	return len(l.late) >= minLate && now.Sub(l.lateAt) < pollTime
}

// onTime drops the evidence of the calls that one has overtaken.
func (l *lateness) onTime(sent time.Time, kin int) {
	if !sent.Before(l.promptAt) {
		l.late = slices.DeleteFunc(l.late, func(at time.Time) bool { return !at.After(sent) })
		l.promptAt, l.promptKin, l.peak, l.refuting = sent, kin, load{}, 0
	}
}

// refutes records a late call that has ended. It reports whether holding calls has not helped, so that they are slow by themselves.
func (l *lateness) refutes(now load) bool {
	const lessCompany, asSlow = 4, 0.75
	farLess := now.company <= max(l.peak.company/lessCompany, 1) && now.total <= max(l.peak.total/lessCompany, 1)
	switch {
	case now.company >= l.peak.company:
		l.peak, l.refuting = load{now.company, now.total, (now.took + max(l.peak.took, now.took)) / 2}, 0
	case farLess && now.took.Seconds() >= asSlow*l.peak.took.Seconds():
		l.refuting++
	default:
		l.refuting = 0
	}
	return l.refuting >= 2
}

// lateAfter returns the duration beyond which a call is late. A node that lacks CPU time makes every call look slower.
func (p *Plain) lateAfter(k *kindState) time.Duration {
	return k.longest + k.longest/4 + leastDelay + p.pings.slack
}

// findLateCalls counts the calls that have become late, without waiting for their ends.
func (p *Plain) findLateCalls(now time.Time) {
	for _, c := range p.running {
		if !c.late && c.kind.usual > 0 && now.Sub(c.sent) > p.lateAfter(c.kind) && p.markLate(c, now) {
			limit, company, _ := p.blamed(c)
			p.lowerFor(c, limit, company, now)
		}
	}
}

// markLate reports whether a late call is evidence: it had company, and no later call of its kind has been on time.
func (p *Plain) markLate(c *Call, now time.Time) bool {
	k, isEvidence := c.kind, max(c.company, c.kin) > 1 && c.sent.After(c.kind.promptAt)
	if isEvidence && !c.late {
		if k.lateAt = now; len(k.late) < 4*minLate {
			k.late = append(k.late, c.sent)
		}
	}
	c.late = true
	return isEvidence
}

// blamed returns the limit that a late call speaks against, with its company there and the calls that have ended since it was sent. A
// kind that made up most of its own company gets a limit of its own, and so does one that other calls pass.
func (p *Plain) blamed(c *Call) (_ *plainLimit, company, ends int) {
	othersPass := 4*c.kin > c.company && p.passedAt.Sub(c.sent) > c.kind.usual
	if c.lane != short && (3*c.kin > 2*c.company || othersPass || c.kind.limit.state != open) {
		return &c.kind.limit, c.kin, c.kind.ends - c.kinEnds
	}
	return &p.limit, c.company, p.ends - c.ends
}

// lowerFor lowers a limit if the kind of a late call shows a queue.
func (p *Plain) lowerFor(c *Call, limit *plainLimit, fits int, now time.Time) {
	late, lateAfter := c.kind.late, p.lateAfter(c.kind)
	if len(late) < minLate || now.Sub(late[0]) < minLateTime+lateAfter {
		return
	}
	rest := time.Duration(0)
	if c.lane != short { // its own duration blurs the wait, so a margin keeps the backend busy
		fits, rest = fits+1+fits/8, restAfterQueue
	}
	c.kind.seesQueue = true
	if p.heldAt = now; limit.lower(fits, fromCalls, rest, now) {
		limit.witness, limit.lateAfter = c.kind, lateAfter
		p.doubtPolls(limit)
	}
}

// dropVoidEvidence reopens the limits that a kind has lowered, if it has since proved to be far slower by itself.
func (p *Plain) dropVoidEvidence(k *kindState, now time.Time) {
	for _, limit := range [...]*plainLimit{&k.limit, &p.limit} {
		if limit.witness == k && k.usual > 2*limit.lateAfter {
			p.reopen(limit, now)
		}
	}
}

// fitting returns how much company would have let a call start after one end. ends were counted during all of took.
func fitting(company, ends int, took, usual time.Duration) int {
	whileWaiting := int(math.Round(float64(ends) * (1 - usual.Seconds()/took.Seconds())))
	return max(company+1-max(whileWaiting, 1), company/2)
}

// lingersAlike reports whether a very late call had no more company than those that were on time, as long polls have when events stop.
func (p *Plain) lingersAlike(c *Call, blamed *plainLimit, now time.Time) bool {
	k := c.kind
	unheld := blamed == &k.limit && p.limit.state == open && now.Sub(k.heldAt) > pollTime
	return unheld && c.Result.Took > pollTime && max(c.kin, k.kin()) <= k.promptKin+k.promptKin/4+1
}

// judge applies the evidence of a call that has succeeded.
func (p *Plain) judge(c *Call, now time.Time) {
	k, took := c.kind, c.Result.Took
	if k.usual == 0 || took <= p.lateAfter(c.kind) {
		p.onTime(c, now)
		return
	}
	limit, _, _ := p.blamed(c)
	if p.markLate(c, now) && (p.lingersAlike(c, limit, now) || k.refutes(load{max(c.company, c.kin), c.Result.Company, took})) {
		c.Result.Rebase, k.lateness = true, lateness{promptAt: now, promptKin: c.kin}
		p.reopen(limit, now)
		return
	}
	p.endedLate(c, now)
}

// endedLate lowers a limit to what the latest late calls of a kind show to fit.
func (p *Plain) endedLate(c *Call, now time.Time) {
	if k := c.kind; p.markLate(c, now) {
		limit, company, ends := p.blamed(c)
		copy(k.fits[1:], k.fits[:])
		k.fits[0] = fitting(company, ends, c.Result.Took, k.usual)
		p.lowerFor(c, limit, slices.Max(k.fits[:]), now)
	}
}

// sawRoom records a call or ping that was on time. While others are late, it shows room only if it can meet their queue.
func (p *Plain) sawRoom(source *lateness, sent time.Time) {
	p.passedAt = ratemath.Later(p.passedAt, sent)
	if !p.suspect || source.seesQueue {
		p.roomAt = ratemath.Later(p.roomAt, sent)
	}
}

func (p *Plain) onTime(c *Call, now time.Time) {
	k, took, witness := c.kind, c.Result.Took, p.limit.witness
	k.onTime(c.sent, c.kin)
	if c.Usual > 0 && took < pollTime {
		p.sawRoom(&k.lateness, c.sent)
	}
	if c.lane == short { // like a ping
		if k == witness && c.company >= p.limit.value && !p.callsLate {
			p.limit.raise(now)
		}
		return
	}
	if c.Computes && k.slowsItself(c, now) {
		return
	}
	k.limit.sawRoom(fromCalls, c.kin, c.sent, now)
	if c.lane == ordinary && !p.callsLate {
		p.limit.sawRoom(fromCalls, c.company, c.sent, now)
	}
}

// slowsItself follows calls with Call.Computes, which share processors and memory. It reports whether they are slower on average than with the
// least company, and lowers their limit by one after a round in which they clearly are.
func (k *kindState) slowsItself(c *Call, now time.Time) bool {
	const samples, slower, clearlySlower = 4, 0.15, 0.3
	if c.Usual > 0 {
		k.slowdown += (math.Log(c.Result.Took.Seconds()/(c.Usual+leastDelay).Seconds()) - k.slowdown) / samples
	}
	if l := &k.limit; k.slowdown > clearlySlower && l.value > firstComputing && c.sent.After(l.changedAt) {
		l.lower(l.value-1, fromCalls, 4*c.Usual, now)
	}
	return k.slowdown > slower
}
