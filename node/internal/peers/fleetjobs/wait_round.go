package fleetjobs

import (
	"context"
	"encoding/json/jsontext"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/apiwire"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/bodymem"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
	"github.com/aquifer-fleet/aquifer/node/job"
)

const (
	// A page is full at waitPageBytes. A result above maxInlineResult is only named.
	waitPageBytes   = 4 << 20
	maxInlineResult = 1 << 20
	// rereadAfter is how long a job of this node counts as unfinished without a read. It bounds the delay after a
	// change that JobWatch is not told of, and after a peer has gone silent.
	rereadAfter = 15 * time.Second
	// pollInterval is the same for a job that no node watches, such as one at a dead node.
	pollInterval = time.Second
)

// waitOutcome is what ends the wait for one job. The zero value means that the job is unknown, or another user's.
type waitOutcome struct {
	Job      jsontext.Value `json:"job,omitzero"`
	TooLarge bool           `json:"too_large,omitzero"`
}

// waitPage is what a round has found, by job ID.
type waitPage struct {
	Outcomes    map[string]waitOutcome `json:"jobs,omitempty"`
	Unavailable map[string]string      `json:"unavailable,omitempty"`
	Lacks       []string               `json:"lacks,omitempty"` // the jobs that no node in the scope has claimed
}

func (p waitPage) hasNews() bool { return len(p.Outcomes) > 0 }

// waitRound finds the nodes that have some jobs, and then waits until one of the jobs changes. Its steps are search,
// await and close, and take returns what they have found. After a round without news, a job may have moved, so the
// caller starts another.
type waitRound struct {
	s        *Service
	ctx      context.Context // ends with the round
	cancel   context.CancelFunc
	user     string // if set, only this user's jobs exist
	ids      []job.ID
	maxBytes int // of a page

	woken   chan struct{} // a job has changed, or a peer's wait has ended
	running sync.WaitGroup

	mu      sync.Mutex
	page    waitPage
	bytes   int
	memory  bodymem.Account
	changed []job.ID
	expires time.Time // when a job must be read again
}

func (s *Service) newWaitRound(ctx context.Context, ids []string, user string, maxBytes int) *waitRound {
	ctx, cancel := context.WithCancel(ctx)
	round := &waitRound{
		s: s, ctx: ctx, cancel: cancel, user: user, maxBytes: maxBytes, woken: make(chan struct{}, 1),
		memory: bodymem.Account{Budget: s.cfg.Memory}, expires: time.Now().Add(rereadAfter),
	}
	round.take()
	for _, text := range ids {
		if id, err := job.ParseID(text); err == nil {
			round.ids = append(round.ids, id)
		} else {
			round.add(text, waitOutcome{})
		}
	}
	return round
}

// search looks for each job in a scope. Once there is news, it waits only briefly for the other nodes.
func (round *waitRound) search(scope fanout.Scope) {
	var elsewhere []job.ID
	for _, id := range round.ids {
		user, until := round.s.cfg.Watch.watch(id, round)
		if until.After(time.Now()) {
			round.unfinished(id, user, until)
		} else if !round.read(id) {
			elsewhere = append(elsewhere, id)
		}
	}
	if len(elsewhere) == 0 {
		return
	}
	done := make(chan struct{})
	round.running.Go(func() {
		defer close(done)
		round.searchPeers(elsewhere, scope)
	})
	grace := time.NewTicker(searchGrace)
	defer grace.Stop()
	for {
		select {
		case <-done:
			return
		case <-grace.C:
			round.readChanged()
			if round.hasNews() {
				return
			}
		}
	}
}

// read looks for a job in this node's store, and reports false if that lacks it.
func (round *waitRound) read(id job.ID) bool {
	if round.full() {
		return true
	}
	snap, err := round.s.cfg.Jobs.Get(round.ctx, id)
	switch {
	case is(err, fault.NotFound):
		return false
	case err != nil:
		round.unavailable(id.String(), round.explain(err))
	case !snap.State.Phase().Ended():
		round.remember(id, snap.Job.Request.UserID, rereadAfter)
	case !round.allows(snap.Job.Request.UserID):
		round.add(id.String(), waitOutcome{})
	case snap.State.Result.KeptWhole() && snap.State.Result.Length > maxInlineResult:
		round.add(id.String(), waitOutcome{TooLarge: true})
	default:
		round.add(id.String(), round.outcomeOf(Found{Snapshot: snap}, false))
	}
	return true
}

// outcomeOf returns the outcome of a finished job that has a Snapshot.
func (round *waitRound) outcomeOf(found Found, onlyStart bool) waitOutcome {
	doc, err := round.s.Describe(round.ctx, found, onlyStart)
	if err != nil {
		return waitOutcome{TooLarge: true} // the client's own read gets the error
	}
	defer doc.Close()
	text, err := doc.whole()
	if err != nil || (onlyStart && doc.truncated) {
		return waitOutcome{TooLarge: true}
	}
	return waitOutcome{Job: text}
}

// explain returns the message that a client gets for a failed lookup. It logs a cause that the message omits.
func (round *waitRound) explain(err error) string {
	e := apiwire.AsFault(err)
	if e.Err != nil && round.ctx.Err() == nil {
		round.s.cfg.Failures.Raise(round.ctx, e, "route", "POST /jobs/wait")
	}
	if e.Kind == fault.Internal {
		return "internal error"
	}
	return e.Detail
}

func (round *waitRound) allows(user string) bool { return round.user == "" || round.user == user }

// remember records a job that a read has found unfinished.
func (round *waitRound) remember(id job.ID, user string, d time.Duration) {
	until := time.Now().Add(d)
	round.s.cfg.Watch.remember(id, round, user, until)
	round.unfinished(id, user, until)
}

func (round *waitRound) unfinished(id job.ID, user string, until time.Time) {
	if !round.allows(user) {
		round.add(id.String(), waitOutcome{})
		return
	}
	round.mu.Lock()
	defer round.mu.Unlock()
	round.expireBy(until)
}

// add puts an outcome on the page, if that has room.
func (round *waitRound) add(id string, outcome waitOutcome) {
	round.mu.Lock()
	defer round.mu.Unlock()
	if size := len(outcome.Job); size > 0 {
		if round.bytes >= round.maxBytes {
			return
		}
		round.bytes += size
		if round.memory.Add(2*int64(size)) != nil { // the response is a second copy
			round.bytes = round.maxBytes
			outcome = waitOutcome{TooLarge: true}
		}
	}
	round.page.Outcomes[id] = outcome
}

func (round *waitRound) unavailable(id, why string) {
	round.mu.Lock()
	defer round.mu.Unlock()
	round.page.Unavailable[id] = why
	round.expireBy(time.Now().Add(pollInterval))
}

// expireBy makes the round read its jobs again by t. The caller holds mu.
func (round *waitRound) expireBy(t time.Time) {
	if t.Before(round.expires) {
		round.expires = t
	}
}

func (round *waitRound) full() bool {
	round.mu.Lock()
	defer round.mu.Unlock()
	return round.bytes >= round.maxBytes
}

func (round *waitRound) hasNews() bool {
	round.mu.Lock()
	defer round.mu.Unlock()
	return round.page.hasNews()
}

// jobChanged is called by JobWatch, and does not block.
func (round *waitRound) jobChanged(id job.ID) {
	round.mu.Lock()
	defer round.mu.Unlock()
	round.changed = append(round.changed, id)
	chans.Notify(round.woken)
}

func (round *waitRound) readChanged() {
	round.mu.Lock()
	changed := round.changed
	round.changed = nil
	round.mu.Unlock()
	for _, id := range changed {
		round.read(id) // the next round finds a job that has moved
	}
}

// await returns when there is news, when a job may have moved, or at the deadline.
func (round *waitRound) await(deadline time.Time) {
	if !round.hasNews() {
		round.mu.Lock()
		timer := time.NewTimer(min(time.Until(deadline), time.Until(round.expires)))
		round.mu.Unlock()
		defer timer.Stop()
		select {
		case <-round.woken:
		case <-timer.C:
		case <-round.s.cfg.Hub.Closed():
		case <-round.ctx.Done():
		}
	}
	round.readChanged()
}

// take returns the page, and starts an empty one.
func (round *waitRound) take() waitPage {
	round.mu.Lock()
	defer round.mu.Unlock()
	page := round.page
	round.page = waitPage{Outcomes: make(map[string]waitOutcome), Unavailable: make(map[string]string)}
	return page
}

// close ends the requests to peers, and frees the memory of the pages.
func (round *waitRound) close() {
	round.cancel()
	round.running.Wait()
	round.s.cfg.Watch.leave(round.ids, round)
	round.memory.Close()
}
