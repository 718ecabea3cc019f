package refusals

import (
	"maps"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/backoff"
)

// Users tells a backend that fails from one that fails for one user. The zero value is ready for use.
type Users struct {
	runs    map[string]failureRun
	failing bool   // the latest outcome was a failure
	latest  string // its user
}

// failureRun is the consecutive failures of one user.
type failureRun struct {
	avoidance
	count int
}

// Served records that the backend works for a user.
func (u *Users) Served(user string) {
	delete(u.runs, user)
	u.failing = false
}

// Failed records a failure. The user avoids the backend after several failures. If avoidFor is positive,
// the user avoids it at once and for at least that long.
func (u *Users) Failed(user string, avoidFor time.Duration, now time.Time) {
	u.failing, u.latest = true, user
	if u.runs == nil {
		u.runs = make(map[string]failureRun)
	}
	if len(u.runs) >= maxRecords {
		maps.DeleteFunc(u.runs, func(_ string, r failureRun) bool { return now.After(r.until) })
	}
	r := u.runs[user]
	r.count++
	avoids := avoidFor > 0 || r.count >= suspectRun
	if avoids && !now.Before(r.until) {
		r.length = backoff.Next(r.length, max(minAvoid, avoidFor), maxAvoid)
		r.until = now.Add(r.length)
	}
	if len(u.runs) < maxRecords {
		u.runs[user] = r
	}
}

// Failing reports whether the backend has served nobody since its latest failure.
func (u *Users) Failing() bool { return u.failing }

// FailingForOther reports whether the latest outcome was a failure of another user.
func (u *Users) FailingForOther(user string) bool { return u.failing && u.latest != user }

// Avoided reports whether a user's calls should go to another backend.
func (u *Users) Avoided(user string, now time.Time) bool { return now.Before(u.runs[user].until) }
