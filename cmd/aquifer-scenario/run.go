package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"
)

// times holds the durations of the phases before and after a scenario.
type times struct {
	warmUp time.Duration // load before the first fault
	tail   time.Duration // minimum load after the last fault
	settle time.Duration // maximum wait for acknowledged jobs to finish
	linger time.Duration // final wait for duplicates
}

func defaultTimes() times {
	return times{warmUp: 3 * time.Second, tail: 5 * time.Second, settle: 90 * time.Second, linger: 2 * time.Second}
}

// play runs a scenario under load in a started testbed and returns the outcomes of all jobs.
func (w *testbed) play(ctx context.Context, s scenario, atLeast time.Duration) (account, error) {
	ctx, cancel := context.WithCancel(ctx)
	w.load.resubmit = s.resubmit
	enough := make(chan struct{})
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	running.Go(func() { w.balancer.run(ctx) })
	loaded := make(chan struct{})
	running.Go(func() {
		defer close(loaded)
		w.load.run(ctx, enough)
	})
	begin := time.Now()
	err := pause(ctx, w.times.warmUp)
	if err == nil {
		err = s.run(ctx, w)
	}
	if err == nil {
		err = pause(ctx, max(w.times.tail, atLeast-time.Since(begin)))
	}
	close(enough)
	if err != nil {
		return w.account().cutShort(), err
	}
	err = w.settle(ctx, loaded)
	return w.account(), err
}

// settle waits until every job that can finish has finished, and then briefly for duplicates.
func (w *testbed) settle(ctx context.Context, loaded <-chan struct{}) error {
	limit := time.Now().Add(w.times.settle)
	for time.Now().Before(limit) {
		a := w.account()
		select {
		case <-loaded:
			// With replication, a job that has ended on one node may still be waiting on another.
			if a.Lost == 0 && (w.replication == nil || w.replicated(ctx) == nil && w.idle(ctx) == nil) {
				return errors.Join(pause(ctx, w.times.linger), w.idle(ctx))
			}
		default:
		}
		if err := pause(ctx, 200*time.Millisecond); err != nil {
			return err
		}
	}
	return fmt.Errorf("not settled %s after the load", w.times.settle)
}

// idle returns an error if any node still has unfinished jobs.
func (w *testbed) idle(ctx context.Context) error {
	for _, m := range w.up() {
		n, err := m.unfinished(ctx)
		if err != nil {
			return err
		}
		if n > 0 {
			return fmt.Errorf("%s has %d unfinished jobs when all have ended", m.id, n)
		}
	}
	return nil
}
