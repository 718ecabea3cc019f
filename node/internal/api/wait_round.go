package api

import (
	"bytes"
	"context"
	"encoding/json/jsontext"
	"net/http"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/node/fault"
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
	h        *handler
	r        *http.Request // its context ends with the round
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

func (h *handler) newWaitRound(r *http.Request, ids []string, user string, maxBytes int) *waitRound {
	ctx, cancel := context.WithCancel(r.Context())
	round := &waitRound{
		h: h, r: r.WithContext(ctx), cancel: cancel, user: user, maxBytes: maxBytes, woken: make(chan struct{}, 1),
		memory: bodymem.Account{Budget: h.Memory}, expires: time.Now().Add(rereadAfter),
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
		if user, until := round.h.Watch.watch(id, round); until.After(time.Now()) {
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
			if round.readChanged(); round.hasNews() {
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
	s, err := round.h.Jobs.Get(round.r.Context(), id)
	switch {
	case err != nil && asFault(err).Kind == fault.NotFound:
		return false
	case err != nil:
		_, body := round.h.errorResponse(make(http.Header), round.r, err)
		round.unavailable(id.String(), body.Error)
	case !s.State.Phase().Ended():
		round.remember(id, s.Job.Request.UserID, rereadAfter)
	case !round.allows(s.Job.Request.UserID):
		round.add(id.String(), waitOutcome{})
	case s.State.Result.KeptWhole() && s.State.Result.Length > maxInlineResult:
		round.add(id.String(), waitOutcome{TooLarge: true})
	default:
		w := &bufferedResponse{header: make(http.Header)}
		complete := round.h.writeDetail(w, round.r, s, nil) == http.StatusOK && bytes.HasSuffix(w.Bytes(), []byte("\n"))
		if complete {
			round.add(id.String(), waitOutcome{Job: w.Bytes()})
		} else {
			round.add(id.String(), waitOutcome{TooLarge: true}) // the client's own read gets the error
		}
	}
	return true
}

func (round *waitRound) allows(user string) bool { return round.user == "" || round.user == user }

// remember records a job that a read has found unfinished.
func (round *waitRound) remember(id job.ID, user string, d time.Duration) {
	until := time.Now().Add(d)
	round.h.Watch.remember(id, round, user, until)
	round.unfinished(id, user, until)
}

func (round *waitRound) unfinished(id job.ID, user string, until time.Time) {
	if !round.allows(user) {
		round.add(id.String(), waitOutcome{})
		return
	}
	round.mu.Lock()
	defer round.mu.Unlock()
	round.expires = earliest(round.expires, until)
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
	round.expires = earliest(round.expires, time.Now().Add(pollInterval))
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
		timer := time.NewTimer(time.Until(earliest(deadline, round.expires)))
		round.mu.Unlock()
		defer timer.Stop()
		select {
		case <-round.woken:
		case <-timer.C:
		case <-round.h.Hub.Closed():
		case <-round.r.Context().Done():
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
	round.h.Watch.leave(round.ids, round)
	round.memory.Close()
}
