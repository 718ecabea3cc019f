package main

import (
	"context"
	"errors"
	"net/http"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
)

// poolRun is a running pool scenario.
type poolRun struct {
	flags             *poolsCmd
	workers           []*poolWorker
	mode              poolMode
	completed, failed atomic.Int64
}

// play runs the scenario until all jobs have ended or the duration has passed.
func (c *poolsCmd) play(ctx context.Context, env poolEnv, report *poolReport) (_ poolSummary, err error) {
	r := &poolRun{flags: c}
	var stops []func() error
	defer func() {
		for _, stop := range stops {
			err = errors.Join(err, stop())
		}
	}()
	for i := range c.Workers {
		w := newPoolWorker(c.Scenario, i)
		l, err := env.listen(w.id)
		if err != nil {
			return poolSummary{}, err
		}
		stops = append(stops, serve(l, w))
		w.url, r.workers = "http://"+l.Addr().String()+"/work", append(r.workers, w)
	}
	if c.Mode == "regular" {
		r.mode = &roundRobin{workers: r.workers, transport: &http.Transport{DialContext: env.deps.Dial}}
	} else if r.mode, err = startPoolNode(ctx, c, env); err != nil {
		return poolSummary{}, err
	}
	defer func() { err = errors.Join(err, r.mode.close()) }()
	if err := r.heartbeats(ctx); err != nil {
		return poolSummary{}, err
	}
	if err := r.run(ctx, report); err != nil {
		return poolSummary{}, err
	}
	return report.finish(c)
}

// errScenarioOver stops the goroutines of a scenario that has run to its end.
var errScenarioOver = errors.New("the scenario is over")

func (r *poolRun) run(ctx context.Context, report *poolReport) error {
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error { return r.observe(ctx, report) })
	group.Go(func() error { return r.enqueue(ctx, group) })
	group.Go(func() (err error) {
		for err == nil {
			if err = pause(ctx, r.flags.Heartbeat); err == nil {
				err = r.heartbeats(ctx)
			}
		}
		return err
	})
	if err := group.Wait(); !errors.Is(err, errScenarioOver) {
		return err
	}
	return nil
}

// heartbeats sends one heartbeat for each worker that is not crashed.
func (r *poolRun) heartbeats(ctx context.Context) error {
	for _, w := range r.workers {
		if w.crashed() {
			continue
		}
		if err := r.mode.heartbeat(ctx, w); err != nil {
			return err
		}
	}
	return nil
}

// enqueue starts each job at its arrival time, in a goroutine of group.
func (r *poolRun) enqueue(ctx context.Context, group *errgroup.Group) error {
	start := time.Now()
	for i := range r.flags.Jobs {
		if rate := r.flags.EnqueueRPS; rate > 0 {
			if err := pause(ctx, time.Duration(float64(i)/rate*float64(time.Second))-time.Since(start)); err != nil {
				return err
			}
		}
		group.Go(func() error {
			completed, err := r.mode.do(ctx, i)
			switch {
			case completed:
				r.completed.Add(1)
			case err == nil:
				r.failed.Add(1)
			}
			return err
		})
	}
	return nil
}

// observe reports each second. It returns errScenarioOver when all jobs have ended or the duration has passed.
func (r *poolRun) observe(ctx context.Context, report *poolReport) error {
	start := time.Now()
	for second := 1; ; second++ {
		elapsed := time.Duration(second) * time.Second
		if err := pause(ctx, elapsed-time.Since(start)); err != nil {
			return err
		}
		s := poolSecond{second: second, completed: int(r.completed.Load()), failed: int(r.failed.Load())}
		for _, w := range r.workers {
			s.workers = append(s.workers, w.endSecond())
		}
		reputations, err := r.mode.reputations(ctx)
		if err != nil {
			return err
		}
		for i, w := range r.workers {
			s.workers[i].reputation = reputations[w.id]
		}
		report.add(s)
		if s.completed+s.failed == r.flags.Jobs || elapsed >= r.flags.Duration {
			return errScenarioOver
		}
	}
}
