package refusals

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/backoff"
)

const (
	// The time for which calls avoid a backend doubles from minAvoid to maxAvoid. A call that tests it afterwards loses one round trip.
	minAvoid, maxAvoid = 2 * time.Second, time.Minute
	// refusalsInARow is how many refusals outweigh the successes of that size. Fewer may be about a feature of those calls.
	refusalsInARow = 3
	// A backend that has served a call within quietTime serves somebody. longQuietTime applies if it has models that it has not refused.
	quietTime, longQuietTime = 5 * time.Second, time.Minute
	// recordIdle is how long the evidence about a model lasts without a call.
	recordIdle = time.Hour
	// maxRecords bounds a backend's records, because clients choose the names of models.
	maxRecords = 1024
)

// Call is a call that asks a model for output.
type Call struct {
	Model, Endpoint string
	User            string
	// Size is the estimated prompt plus the most output that the call allows, in tokens. It is positive.
	Size float64
}

// Backend is the evidence about one backend. The zero Backend has none.
type Backend struct {
	// Context is the context length that the backend states, in tokens, or 0.
	Context float64

	records  map[subject]*record
	servedAt time.Time
	blamed   bool // since servedAt, it has refused a call that was no mistake
	// avoidedUntil is the latest lesson.until. It spares most calls the lookup of a record.
	avoidedUntil time.Time
}

type subject struct{ model, endpoint string }

type record struct {
	usedAt  time.Time
	largest float64 // the largest size that was served, or 0
	inARow  int     // refusals of sizes up to largest since the latest success
	lesson  *lesson // nil unless a refusal stands
}

// proven returns the largest size that the backend still counts as serving, or 0.
func (r *record) proven() float64 {
	if r.inARow >= refusalsInARow {
		return 0
	}
	return r.largest
}

// lesson says which calls a backend is expected to refuse.
type lesson struct {
	from       float64 // the smallest size that was refused
	user       string  // the user of that call
	othersFrom float64 // the smallest size that was refused to any other user, or infinity
	confirmed  bool    // another backend has served such a call
	period     time.Duration
	until      time.Time
}

func (l *lesson) covers(c Call) bool {
	return l != nil && (c.Size >= l.othersFrom || c.Size >= l.from && c.User == l.user)
}

func (l *lesson) add(c Call) {
	switch {
	case c.User == l.user:
		l.from = min(l.from, c.Size)
	case c.Size < l.from:
		l.user, l.from, l.othersFrom = c.User, c.Size, l.from
	default:
		l.othersFrom = min(l.othersFrom, c.Size)
	}
}

// find returns the record for a call. It is empty if there is none.
func (b *Backend) find(c Call, now time.Time) record {
	if r := b.records[subject{c.Model, c.Endpoint}]; r != nil && !r.expired(now) {
		return *r
	}
	return record{}
}

func (r *record) expired(now time.Time) bool { return now.Sub(r.usedAt) > recordIdle }

// use returns the record for a call, and creates it if needed.
func (b *Backend) use(c Call, now time.Time) *record {
	key := subject{c.Model, c.Endpoint}
	r := b.records[key]
	if r == nil || r.expired(now) {
		if b.records == nil {
			b.records = make(map[subject]*record)
		}
		if len(b.records) >= maxRecords {
			maps.DeleteFunc(b.records, func(_ subject, r *record) bool { return r.expired(now) || r.proven() == 0 })
		}
		if r = new(record); len(b.records) < maxRecords {
			b.records[key] = r
		}
	}
	r.usedAt = now
	return r
}

// Served records that the backend has accepted a call.
func (b *Backend) Served(c Call, now time.Time) {
	r := b.use(c, now)
	b.servedAt, b.blamed = now, false
	r.largest, r.inARow = max(r.proven(), c.Size), 0
	if r.lesson != nil && c.Size >= r.lesson.from {
		r.lesson = nil
	}
}

// Refused records that the backend has refused a call. The avoidance starts at once, because a backend that refuses is fast, and would
// get a whole burst before another has served the first call.
func (b *Backend) Refused(c Call, now time.Time) {
	r := b.use(c, now)
	if c.Size <= r.largest {
		if r.inARow++; r.inARow < refusalsInARow {
			return
		}
	}
	if r.lesson == nil {
		r.lesson = &lesson{from: c.Size, user: c.User, othersFrom: math.Inf(1)}
	}
	l := r.lesson
	l.add(c)
	if now.Before(l.until) {
		return
	}
	if !l.confirmed {
		l.period = 0
	}
	l.period = backoff.Next(l.period, minAvoid, maxAvoid)
	if l.until = now.Add(l.period); l.until.After(b.avoidedUntil) {
		b.avoidedUntil = l.until
	}
}

// Confirm records that a call that the backend has refused is no mistake of its client. It reports whether the backend serves nobody.
func (b *Backend) Confirm(c Call, now time.Time) (servesNobody bool) {
	b.blamed = true
	own := b.find(c, now)
	if !own.lesson.covers(c) {
		return false
	}
	own.lesson.confirmed = true
	for _, r := range b.records {
		if r.proven() > 0 && !r.expired(now) {
			changed := own.inARow >= refusalsInARow // it refuses what it used to serve
			return changed && now.Sub(b.servedAt) >= longQuietTime
		}
	}
	return now.Sub(b.servedAt) >= quietTime
}

// Excuse records that no backend has served a call that this one has refused. Calls no longer avoid it for that alone.
func (b *Backend) Excuse(c Call, now time.Time) {
	if l := b.find(c, now).lesson; l != nil && !l.confirmed {
		l.until = time.Time{}
	}
}

// Avoided reports whether a call should go to another backend.
func (b *Backend) Avoided(c Call, now time.Time) bool {
	if !now.Before(b.avoidedUntil) {
		return false
	}
	l := b.find(c, now).lesson
	return l.covers(c) && now.Before(l.until)
}

// Prospect is how likely a backend is to serve a call. A greater one is better.
type Prospect uint8

// The prospects.
const (
	Refuses   Prospect = iota // it has refused such a call, which another backend then served
	Suspected                 // it has refused such a call
	Unknown                   // it has had no call of that size
	Serves                    // it has served a call of that size
)

// Prospect returns what the evidence says about a call.
func (b *Backend) Prospect(c Call, now time.Time) Prospect {
	switch r := b.find(c, now); {
	case r.lesson.covers(c) && r.lesson.confirmed:
		return Refuses
	case r.lesson != nil && c.Size >= r.lesson.from:
		return Suspected
	case r.proven() >= c.Size:
		return Serves
	case r.lesson != nil && c.Size >= r.lesson.from/2: // its limit is somewhere below the refused size
		return Suspected
	}
	return Unknown
}

// Compare returns a positive number if a is likelier than b to serve a call that another backend has refused, and 0 if they are alike.
func Compare(a, b *Backend, c Call, now time.Time) int {
	x, y := a.rank(c, now), b.rank(c, now)
	return slices.Compare(x[:], y[:])
}

// rank lists the signs that a backend will serve a call, the strongest first. A greater value is better.
func (b *Backend) rank(c Call, now time.Time) [5]float64 {
	r, prospect := b.find(c, now), b.Prospect(c, now)
	context := cmp.Or(b.Context, math.Inf(1))
	if prospect == Serves {
		context = math.Inf(1)
	}
	var blameless float64
	if refusesOthers := prospect == Suspected && r.lesson.confirmed; !refusesOthers && !b.blamed {
		blameless = 1
	}
	return [...]float64{float64(prospect), blameless, context, min(r.largest, c.Size), -float64(r.inARow)}
}
