package quota

import (
	"maps"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/provider/ratelimit"
)

// A service may limit one page or one channel and serve the rest. Rejections therefore pause only the calls with the same
// Demand.Subject, until a run of them has several subjects. An owner that reports its limits is always paused as a whole.

// maxPausedSubjects caps the memory of an owner. A call with a further subject waits only for its own retry.
const maxPausedSubjects = 256

// Spread collects the subjects of consecutive failures.
type Spread struct {
	subjects [tripRun]uint32
	count    int
}

// Add counts a failure.
func (s *Spread) Add(subject uint32) {
	if !s.Wide() && !slices.Contains(s.subjects[:s.count], subject) {
		s.subjects[s.count] = subject
		s.count++
	}
}

// Wide reports whether so many subjects have failed that the cause is probably not theirs.
func (s *Spread) Wide() bool { return s.count == len(s.subjects) }

// rejectionRun counts the rejections of consecutive dispatches.
type rejectionRun struct {
	length uint64
	latest uint64 // the highest Ticket.number among them
	spread Spread
}

func (r *rejectionRun) add(t *Ticket) {
	r.length++
	if t.number > r.latest+1 || t.number+r.length < r.latest {
		r.length, r.spread = 1, Spread{}
	}
	r.latest = max(r.latest, t.number)
	r.spread.Add(t.Subject)
}

// rejected passes the rejection of a waiting client's call to the throttle of its subject, or to that of the owner.
func (s *State) rejected(t *Ticket, wait ratelimit.Wait, now time.Time) {
	s.run.add(t)
	sporadic := s.run.length < tripRun
	hasOwnPause := t.Subject != 0 && !s.ReportsLimits()
	if !hasOwnPause || s.run.spread.Wide() || s.throttle.active(now) {
		s.throttle.rejected(t, wait, sporadic, now)
		return
	}
	if s.subjects[t.Subject] == nil && !sporadic {
		s.addSubject(t.Subject, now)
	}
	if o := s.subjects[t.Subject]; o != nil {
		o.rejected(t, wait, sporadic, now)
	}
}

func (s *State) addSubject(subject uint32, now time.Time) {
	if s.subjects == nil {
		s.subjects = make(map[uint32]*throttle)
	}
	maps.DeleteFunc(s.subjects, func(_ uint32, o *throttle) bool { return !o.active(now) })
	if len(s.subjects) < maxPausedSubjects {
		s.subjects[subject] = new(throttle)
	}
}

// throttleOf returns the throttle that applies to a call. While the owner's is active, it takes the place of the subjects'.
func (s *State) throttleOf(d *Demand, now time.Time) *throttle {
	if o := s.subjects[d.Subject]; o != nil && o.active(now) && !s.throttle.active(now) {
		return o
	}
	return &s.throttle
}

// SubjectWait returns the part of Wait that does not apply to the calls with other subjects.
func (s *State) SubjectWait(d *Demand, now time.Time) time.Duration {
	o := s.throttleOf(d, now)
	wait := o.wait(0, now)
	if o == &s.throttle || wait == 0 || d.Outwaited(wait, now) {
		return 0
	}
	o.limitedAt = now
	return wait
}
