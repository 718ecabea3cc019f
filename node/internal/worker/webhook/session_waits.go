package webhook

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
	"github.com/aquifer-fleet/aquifer/websocket"
)

const (
	// trialInterval is the time between two trials for one cause. It also lets an attempt return its permit before its
	// delivery is queued again.
	trialInterval = 500 * time.Millisecond
	// minSessionWait is the least time between two trials of one delivery.
	minSessionWait = time.Second
)

// SessionWaits lets the deliveries to sessions wait together if they have failed for the same cause, such as an absent
// node or a store that is down. One of them at a time is retried early, as a trial. Once one gets past the cause, all
// are retried.
//
// The queue's hold cannot do that, because it judges a receiver by its URL, and only an attempt finds a session's node.
// Each delivery also has its own retry in the store, so SessionWaits only makes retries earlier, and may forget any.
type SessionWaits struct {
	retry  func(context.Context, []store.Due) error
	joined chan struct{} // holds a token after a delivery has begun to wait

	mu       sync.Mutex                   // guards the fields below
	byCause  map[string]map[job.ID]waiter // has no empty group
	released []store.Due                  // their cause has ended
}

type waiter struct {
	due     store.Due
	triedAt time.Time
}

// NewSessionWaits returns a SessionWaits. retry queues deliveries before they are due, and skips those that have
// changed meanwhile.
func NewSessionWaits(retry func(context.Context, []store.Due) error) *SessionWaits {
	return &SessionWaits{retry: retry, joined: make(chan struct{}, 1), byCause: make(map[string]map[job.ID]waiter)}
}

// causeOf returns what the deliveries with the same error wait for, or "" for no error. The text of an absence names
// its node or region, also after another node has passed it on.
func causeOf(err error) string {
	if overload, ok := errors.AsType[*websocket.OverloadError](err); ok {
		return "overload " + overload.Reason // its text has the current usage
	}
	if err != nil {
		return err.Error()
	}
	return ""
}

// record takes the result of an attempt, after the store has it. due is zero unless the delivery was postponed.
func (w *SessionWaits) record(e job.Entry, cause string, due time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for earlier, group := range w.byCause {
		if _, waited := group[e.ID]; !waited {
			continue
		}
		delete(group, e.ID)
		if earlier != cause {
			for _, other := range group {
				w.released = append(w.released, other.due)
			}
			clear(group)
		}
		if len(group) == 0 {
			delete(w.byCause, earlier)
		}
	}
	if due.IsZero() {
		return
	}
	if w.byCause[cause] == nil {
		w.byCause[cause] = make(map[job.ID]waiter)
	}
	retry := store.Due{At: due.UnixMilli(), Kind: store.DueDelivery, ID: e.ID, Lane: e.Lane}
	w.byCause[cause][e.ID] = waiter{retry, time.Now()}
	chans.Notify(w.joined)
}

// Run retries the trials and the released deliveries until ctx ends.
func (w *SessionWaits) Run(ctx context.Context) {
	for {
		retries, idle := w.take(time.Now())
		if idle {
			select {
			case <-w.joined:
				continue
			case <-ctx.Done():
				return
			}
		}
		if !ctxtime.Sleep(ctx, trialInterval) {
			return
		}
		// The oldest job goes first. After an error, the deliveries keep their own retries.
		slices.SortFunc(retries, func(a, b store.Due) int { return bytes.Compare(a.ID[:], b.ID[:]) })
		_ = w.retry(ctx, retries)
	}
}

// take returns the released deliveries, and for each cause the one that has not been tried for longest. idle means that
// none waits.
func (w *SessionWaits) take(now time.Time) (retries []store.Due, idle bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	retries = w.released
	w.released = nil
	for cause, group := range w.byCause {
		trial := waiter{triedAt: now.Add(trialInterval - minSessionWait)}
		for id, other := range group {
			switch {
			case other.due.At < now.UnixMilli(): // the scheduler has queued it, or it was dropped or handed off
				delete(group, id)
			case other.triedAt.Before(trial.triedAt):
				trial = other
			}
		}
		if id := trial.due.ID; !id.IsZero() {
			group[id] = waiter{trial.due, now}
			retries = append(retries, trial.due)
		}
		if len(group) == 0 {
			delete(w.byCause, cause)
		}
	}
	return retries, len(retries) == 0 && len(w.byCause) == 0
}
