package ordering

import (
	"context"
	"errors"
	"math"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/backoff"
	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

const (
	// maxParallel is the number of keys that advance concurrently, so that their writes share a commit.
	maxParallel = 256
	// firstPause and maxPause bound the wait before a key that could not advance is tried again.
	firstPause, maxPause = 10 * time.Millisecond, time.Second
)

// errHeld means that a key must not advance yet.
var errHeld = errors.New("the order key is held")

// workQueue holds the keys that wait for a worker.
type workQueue struct {
	ready  []*keyState
	signal chan struct{} // holds a token after ready has grown
}

// Run releases jobs until ctx ends.
func (s *Sequencer) Run(ctx context.Context) error {
	var running sync.WaitGroup
	defer running.Wait()
	running.Go(func() { s.serve(ctx, &s.foreground) })
	running.Go(func() { s.serve(ctx, &s.background) })
	for {
		if !chans.Await(ctx, s.newWatch) {
			return nil
		}
		s.update(func() {
			for h, w := range s.watches {
				if !w.started {
					w.started = true
					running.Go(func() { s.follow(ctx, h, w) })
				}
			}
		})
	}
}

func (s *Sequencer) serve(ctx context.Context, q *workQueue) {
	var workers sync.WaitGroup
	defer workers.Wait()
	work, started := make(chan *keyState), 0
	defer close(work)
	for {
		if !chans.Await(ctx, q.signal) {
			return
		}
		s.mu.Lock()
		ready := q.ready
		q.ready = nil
		s.mu.Unlock()
		for _, k := range ready {
			if started < maxParallel { // a node without order keys starts none
				started++
				workers.Go(func() { s.work(ctx, work) })
			}
			work <- k
		}
	}
}

func (s *Sequencer) work(ctx context.Context, keys <-chan *keyState) {
	for k := range keys {
		empty, err := s.advance(ctx, k)
		if ctx.Err() != nil {
			continue
		}
		expected := err == nil || errors.Is(err, errHeld) || store.Final(err)
		if !expected {
			s.failures.Raise(ctx, err)
		}
		s.advanced(k, empty, err)
	}
}

// retryAfter wakes a key after a pause. The caller must hold mu.
func (s *Sequencer) retryAfter(pause time.Duration, k *keyState) {
	q := &s.foreground
	if pause >= maxPause || !k.waitsFor.IsZero() {
		q = &s.background
	}
	k.retry = time.AfterFunc(pause, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.keys[k.hash] == k {
			s.wakeIn(q, k)
		}
	})
}

// wake passes a key to Run, which advances it in one goroutine at a time. The caller must hold mu.
func (s *Sequencer) wake(k *keyState) { s.wakeIn(&s.foreground, k) }

func (s *Sequencer) wakeIn(q *workQueue, k *keyState) {
	if k.again = true; !k.advancing {
		k.advancing = true
		q.ready = append(q.ready, k)
		chans.Notify(q.signal)
	}
}

// advanced repeats an advance that is out of date or has failed, and forgets a key without jobs.
func (s *Sequencer) advanced(k *keyState, empty bool, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if k.retry != nil {
		k.retry.Stop()
	}
	pause := k.pause
	k.advancing, k.retry, k.pause = false, nil, 0
	switch {
	case k.again:
		s.wake(k)
	case err != nil && k.watching:
		s.retryAfter(watchedPause+rand.N(watchedPause), k) //nolint:gosec // jitter
	case err != nil:
		k.pause = backoff.Next(pause, firstPause, maxPause)
		s.retryAfter(k.pause, k)
	case empty && k.unused():
		s.changes.add(k) // Changed may come only after this
		delete(s.keys, k.hash)
	}
}

// unused reports whether no job has claimed the key since it was found empty.
func (k *keyState) unused() bool { return k.accepting+k.finishing == 0 && k.current.IsZero() }

// advance makes the first job of a key its current job, unless it has one. It reports whether the key has no jobs.
func (s *Sequencer) advance(ctx context.Context, k *keyState) (empty bool, _ error) {
	s.mu.Lock()
	moved, hasCurrent, lastStored := k.moved, !k.current.IsZero(), k.LastSeq
	if len(k.inserting) > 0 {
		lastStored = k.inserting[0] - 1
	}
	limit := 1
	if moved {
		k.firstSeq, limit = 0, math.MaxInt
	}
	from := k.firstSeq
	k.again, k.moved, k.watching = false, false, false
	s.mu.Unlock()

	entries, err := s.Store.Ordered(ctx, k.hash, from, limit)
	if moved {
		s.update(func() { k.Jobs, k.moved = len(entries)+len(k.inserting), k.moved || err != nil })
	}
	if err == nil {
		err = s.confirmOutcomes(ctx, k)
	}
	switch {
	case err != nil, hasCurrent:
		return false, err
	case len(entries) == 0:
		return true, nil
	case entries[0].Seq > lastStored: // the end of the insert wakes the key
		return false, nil
	}
	// The job becomes current before it is read, so that its end cannot be missed.
	first := entries[0]
	s.update(func() { k.current, k.firstSeq = first.ID, first.Seq })
	if err = s.release(ctx, k, first); err != nil {
		s.update(func() { k.clearCurrent(first.ID) })
	}
	return false, err
}

// release unparks the current job of a key, if it is parked.
func (s *Sequencer) release(ctx context.Context, k *keyState, e store.OrderEntry) error {
	first, err := s.Store.Get(ctx, e.ID)
	if err == nil && first.Job.Request.ExecuteBefore != 0 {
		s.update(func() { k.executeBefore = max(k.executeBefore, first.Job.Request.ExecuteBefore) })
	}
	switch {
	case store.MovedOn(err), err == nil && first.State.Phase().Ended():
		return s.skip(ctx, k, e)
	case err != nil, !first.State.Parked():
		s.update(func() { k.waitsFor = job.ID{} })
		return err
	}
	waitsFor, ok := job.ID{}, true
	if s.Peers != nil {
		waitsFor, ok = s.Peers.MayStart(ctx, e)
	}
	now := time.Now().UnixMilli()
	s.update(func() {
		k.releasedAt, k.waitsFor = now, waitsFor
		ok = ok && !k.moved // a job that has just arrived may be an earlier one
	})
	switch {
	case !ok, s.Draining():
		return errHeld
	case e.ExecuteAfter > now:
		defer s.Scheduler.Wake(time.UnixMilli(e.ExecuteAfter))
		return s.Store.Reschedule(ctx, e.ID, e.ExecuteAfter)
	default:
		return s.Scheduler.Unpark(ctx, first.Job)
	}
}

// skip removes the entry of a job that has ended or cannot be read.
func (s *Sequencer) skip(ctx context.Context, k *keyState, e store.OrderEntry) error {
	if err := s.Store.DropOrdered(ctx, e); err != nil {
		return err
	}
	s.update(func() {
		k.clearCurrent(e.ID)
		k.Jobs, k.again = max(k.Jobs-1, 0), true
		s.changes.add(k)
	})
	return nil
}

// confirmOutcomes returns errHeld unless the outcome of every job that has left the index is as durable as its acceptance.
func (s *Sequencer) confirmOutcomes(ctx context.Context, k *keyState) error {
	s.mu.Lock()
	finishing, ended := k.finishing, k.ended
	s.mu.Unlock()
	if finishing > 0 {
		return errHeld
	}
	if len(ended) > 0 && !s.Peers.MayAdvance(ctx, k.hash, ended) {
		return errHeld
	}
	s.update(func() { k.ended = k.ended[len(ended):] })
	return nil
}

// update calls change with mu held.
func (s *Sequencer) update(change func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change()
}
