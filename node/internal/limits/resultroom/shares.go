package resultroom

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/internal/ratelog"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/admit"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/hold"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// countPauseFactor is the pause after a count of the holdings, as a multiple of its duration.
const countPauseFactor = 50

// waitMemory is how long a wait that has ended explains the delay of its jobs.
const waitMemory = 24 * time.Hour

// SharesConfig configures Shares.
type SharesConfig struct {
	Store HoldingsStore
	Gate  *admit.Gate
	// MakeRoom is Guard.MakeRoom, and Suspend is queue.Queue.SetSuspended.
	MakeRoom func() bool
	Suspend  func(lane job.Lane, id job.ID, suspend bool)
	Logger   *slog.Logger
}

// Shares keeps the last tenth of the store's limit for the users who hold little. In that tenth, a user may hold no
// more than the room that is left, so the largest holders are rejected first. Their jobs wait if results are most of
// what they hold.
//
// Shares counts what each user holds only while the store is over eight tenths of its limit. It is safe for concurrent
// use. A nil Shares stops no job.
type Shares struct {
	SharesConfig
	wake    chan struct{}
	waitLog ratelog.Limiter

	mu      sync.Mutex         // guards the fields below, and is held while Suspend is called
	held    *holdings          // nil before a count, and while there is room
	counted chan struct{}      // closed at the end of the next count
	waits   map[userHash]*wait // the latest of each user
}

// wait is a period in which a user's jobs do not start.
type wait struct {
	hold.Period                     // Until is zero while it lasts
	jobs        map[job.ID]job.Lane // the suspended ones
}

// NewShares returns Shares that have counted nothing yet.
func NewShares(c SharesConfig) *Shares {
	return &Shares{
		SharesConfig: c, wake: make(chan struct{}, 1), counted: make(chan struct{}),
		waits: make(map[userHash]*wait),
	}
}

// level is the size of the store without its history, and its limit, in bytes. A limit of 0 means none.
type level struct{ used, limit int64 }

func (l level) tenth() int64        { return l.limit / 10 }
func (l level) isShort() bool       { return l.limit > 0 && l.used > l.limit-l.tenth() }
func (l level) isNearlyShort() bool { return l.limit > 0 && l.used > l.limit-2*l.tenth() }

// level reads the store's level, and starts the counts in time.
func (s *Shares) level() (l level) {
	l.used, l.limit = s.Gate.DBUse()
	if l.isNearlyShort() {
		chans.Notify(s.wake)
	}
	return l
}

// Admit is admit.Gate.AdmitJob for a job of the given user.
func (s *Shares) Admit(userID string, bytes int64, exempt admit.Exemptions) error {
	l := s.level()
	if !l.isShort() {
		return s.Gate.AdmitJob(bytes, exempt)
	}
	if l.used > l.limit {
		s.awaitFirstCount()
	}
	user := hashUser(userID)
	verdict := s.claim(user, bytes, l)
	if verdict == overShare && s.MakeRoom() {
		l = s.level()
		verdict = s.claim(user, bytes, l)
	}
	if verdict == overShare && l.used <= l.limit {
		return s.Gate.Refuse(errOverShare(l))
	}
	exempt.DBLimit = verdict == withinShare
	return s.Gate.AdmitJob(bytes, exempt)
}

func errOverShare(l level) *fault.Error {
	limit := l.limit - l.tenth()
	const text = "the store is nearly full, and its last tenth stays for users who hold less: %s %d of %d"
	return &fault.Error{
		Kind: fault.Overloaded, Detail: fmt.Sprintf(text, admit.DBSize, l.used, limit),
		Limit: &fault.Limit{Reason: admit.DBSize, Limit: limit, Current: l.used},
	}
}

// awaitFirstCount waits briefly unless the holdings are known.
func (s *Shares) awaitFirstCount() {
	s.mu.Lock()
	known, counted := s.held != nil, s.counted
	s.mu.Unlock()
	if known {
		return
	}
	select {
	case <-counted:
	case <-time.After(admitWait):
	}
}

type verdict uint8

const (
	noShares verdict = iota // there is room, or the holdings are unknown
	withinShare
	overShare
)

// claim adds bytes to a user's holding if they fit.
func (s *Shares) claim(user userHash, bytes int64, l level) verdict {
	s.mu.Lock()
	defer s.mu.Unlock()
	bytes += jobOverhead
	switch {
	case s.held == nil, !l.isShort():
		return noShares
	case s.held.users[user].bytes+bytes > s.held.roomLeft(l):
		return overShare
	}
	s.held.add(user, holding{bytes: bytes})
	s.held.small += bytes
	return withinShare
}

// Rejects reports whether the largest holder's jobs are rejected.
func (s *Shares) Rejects() bool {
	if s == nil {
		return false
	}
	l := s.level()
	s.mu.Lock()
	defer s.mu.Unlock()
	return l.isShort() && s.held != nil && s.held.largest > s.held.roomLeft(l)
}

// Hold suspends a job if its user's results take the room, and reports whether it has. A batch has limits of its own.
func (s *Shares) Hold(j *job.Job) bool {
	if s == nil || j.Request.BatchLine != nil {
		return false
	}
	l := s.level()
	if !l.isShort() {
		return false
	}
	user := hashUser(j.Request.UserID)
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.held.mustWait(user, l) {
		return false
	}
	if w := s.waits[user]; w == nil || !w.Until.IsZero() {
		s.waits[user] = &wait{Period: hold.Period{Since: time.Now()}, jobs: make(map[job.ID]job.Lane)}
	}
	s.waits[user].jobs[j.ID] = j.Lane()
	s.Suspend(j.Lane(), j.ID, true)
	if _, ok := s.waitLog.Allow(time.Minute); ok {
		s.Logger.Warn("a user's results fill the store; that user's jobs wait", "user_id", j.Request.UserID)
	}
	return true
}

// LatestWait returns the latest period in which Hold has kept the jobs of j's user waiting. Its Until is zero while it
// lasts.
func (s *Shares) LatestWait(j *job.Job) (_ hold.Period, found bool) {
	if s == nil {
		return hold.Period{}, false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.waits) == 0 { // saves the hash
		return hold.Period{}, false
	}
	if w := s.waits[hashUser(j.Request.UserID)]; w != nil {
		return w.Period, true
	}
	return hold.Period{}, false
}

// Run counts the holdings while room is short, and resumes the jobs that may start again. It returns nil when ctx ends.
func (s *Shares) Run(ctx context.Context) error {
	for chans.Await(ctx, s.wake) {
		began := time.Now()
		var held *holdings
		var err error
		if l := s.level(); l.isNearlyShort() { // which also asks for the next count
			held, err = countHoldings(ctx, s.Store, l)
		}
		if err != nil && ctx.Err() == nil {
			s.Logger.Warn("counting the users' disk space failed", "error", err)
		}
		s.publish(held)
		ctxtime.Sleep(ctx, max(retryPause, countPauseFactor*time.Since(began)))
	}
	return nil
}

func (s *Shares) publish(held *holdings) {
	l := s.level()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.held = held
	close(s.counted)
	s.counted = make(chan struct{})
	for user, w := range s.waits {
		if !w.Until.IsZero() || held.mustWait(user, l) {
			continue
		}
		for id, lane := range w.jobs {
			s.Suspend(lane, id, false)
		}
		w.Until, w.jobs = time.Now(), nil
	}
	maps.DeleteFunc(s.waits, func(_ userHash, w *wait) bool {
		return !w.Until.IsZero() && time.Since(w.Until) > waitMemory
	})
}
