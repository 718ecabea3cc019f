package main

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/chans"
)

// arrivals decides when the load generator sends the next job. Implementations are safe for concurrent use.
type arrivals interface {
	// next waits for the next job and returns its number and its scheduled send time. It returns false when no jobs remain or ctx has
	// ended.
	next(ctx context.Context) (seq int, start int64, ok bool)
	// rejected reports that a job was not accepted, so no webhook will arrive for it.
	rejected()
}

// tokens is a semaphore that limits the jobs in flight. A nil value imposes no limit.
type tokens chan struct{}

func newTokens(n int) tokens {
	t := make(tokens, n)
	for range n {
		t <- struct{}{}
	}
	return t
}

// put returns a token without blocking. It drops a surplus token, which occurs when a job that counted as rejected is delivered
// anyway.
func (t tokens) put() {
	chans.Notify(t)
}

// reset leaves n tokens. No job may be in flight.
func (t tokens) reset(n int) {
	for len(t) > n {
		<-t
	}
	for range n - len(t) {
		t.put()
	}
}

// closedLoop sends a job whenever a token is free. A job's token is returned when its webhook arrives. With nil tokens, every
// connection sends jobs back to back.
type closedLoop struct {
	clk    clock
	tokens tokens
	at     atomic.Int64
	to     int64
}

// newClosedLoop returns a closed loop for the jobs numbered from to to-1.
func newClosedLoop(clk clock, t tokens, from, to int) *closedLoop {
	l := &closedLoop{clk: clk, tokens: t, to: int64(to)}
	l.at.Store(int64(from))
	return l
}

func (l *closedLoop) next(ctx context.Context) (int, int64, bool) {
	if l.tokens != nil {
		if !chans.Await(ctx, l.tokens) {
			return 0, 0, false
		}
	}
	seq := l.at.Add(1) - 1
	if seq >= l.to || ctx.Err() != nil {
		l.tokens.put() // lets the next waiter see that no jobs remain
		return 0, 0, false
	}
	return int(seq), l.clk.now(), true
}

func (l *closedLoop) rejected() { l.tokens.put() }

// schedule spaces an open loop's jobs evenly, regardless of how earlier jobs fare.
type schedule struct {
	start int64   // ns of the shared clock
	rate  float64 // jobs per second
}

func (s schedule) at(i int) int64 { return s.start + int64(float64(i)*1e9/s.rate) }

// due returns the number of jobs scheduled at or before now.
func (s schedule) due(now int64) int {
	if now < s.start {
		return 0
	}
	n := int(float64(now-s.start) * s.rate / 1e9)
	for s.at(n) <= now { // the division may round either way
		n++
	}
	return n
}

// openLoop sends jobs on a schedule. A job waits if no connection is free, and its latency counts from its scheduled time.
type openLoop struct {
	schedule schedule
	clk      clock
	from, to int
	arrived  chan int
}

// newOpenLoop returns an open loop for the jobs numbered from to to-1.
func newOpenLoop(clk clock, s schedule, from, to int) *openLoop {
	return &openLoop{schedule: s, clk: clk, from: from, to: to, arrived: make(chan int, to-from)}
}

// run releases each job at its scheduled time and returns after the last one.
func (l *openLoop) run(ctx context.Context) error {
	defer close(l.arrived)
	timer, err := newPreciseTimer()
	if err != nil {
		return err
	}
	defer timer.close()
	for sent := 0; sent < l.to-l.from; {
		for due := min(l.schedule.due(l.clk.now()), l.to-l.from); sent < due; sent++ {
			l.arrived <- sent
		}
		if err := timer.wait(ctx, time.Duration(l.schedule.at(sent)-l.clk.now())); err != nil {
			return err
		}
	}
	return nil
}

func (l *openLoop) next(ctx context.Context) (int, int64, bool) {
	select {
	case i, ok := <-l.arrived:
		return l.from + i, l.schedule.at(i), ok
	case <-ctx.Done():
		return 0, 0, false
	}
}

func (l *openLoop) rejected() {}
