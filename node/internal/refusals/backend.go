package refusals

import (
	"maps"
	"math"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/backoff"
)

const (
	// The time for which calls avoid a backend doubles from minAvoid to maxAvoid. A call that tests it afterwards loses one round trip.
	minAvoid, maxAvoid = 2 * time.Second, time.Minute
	// refusalsInARow is how many refusals outweigh the successes of that size. Fewer may be about a feature of those calls.
	refusalsInARow = 3
	// A backend that has served a call within quietTime serves somebody.
	quietTime = 5 * time.Second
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
	records  map[subject]*record
	servedAt time.Time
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
			maps.DeleteFunc(b.records, func(_ subject, r *record) bool { return r.expired(now) || r.largest == 0 })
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
	b.servedAt, r.largest, r.inARow = now, max(r.largest, c.Size), 0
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
		r.largest = 0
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
	l := b.find(c, now).lesson
	if !l.covers(c) {
		return false
	}
	l.confirmed = true
	for _, r := range b.records {
		if r.largest > 0 && !r.expired(now) {
			return false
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
	Refuses       Prospect = iota // it has refused such a call, which another backend then served
	Suspected                     // it has refused such a call
	Unknown                       // it has not had the model
	ServesSmaller                 // it has served only smaller calls
	Serves                        // it has served a call of that size
)

// Prospect returns what the evidence says about a call.
func (b *Backend) Prospect(c Call, now time.Time) Prospect {
	switch r := b.find(c, now); {
	case r.lesson.covers(c) && r.lesson.confirmed:
		return Refuses
	case r.lesson != nil && c.Size >= r.lesson.from:
		return Suspected
	case r.largest >= c.Size:
		return Serves
	case r.largest > 0:
		return ServesSmaller
	}
	return Unknown
}
