package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/aquifer-fleet/aquifer/internal/testkit/harness"
)

// linger is how long a run waits after its last job, to catch duplicate requests and webhooks.
const linger = 300 * time.Millisecond

// run drives one dispatcher: it submits the jobs and tracks them at the sinks.
type run struct {
	clk        clock
	ledger     *ledger
	tokens     tokens
	sinks      *sinks
	template   requestTemplate
	otherHosts []string // see load.otherHosts
	stall      time.Duration
	conns      int
	retryDelay time.Duration // see load.retryDelay

	rejection error // why the first job was rejected; nil if none was
}

// newRun starts the sinks in dir and prepares a ledger for the given number of jobs. The caller must set template.host to the
// dispatcher's address.
func newRun(dir string, w workload, jobs int) (*run, error) {
	clk, err := newClock()
	if err != nil {
		return nil, err
	}
	r := &run{clk: clk, ledger: newLedger(jobs), tokens: newTokens(w.C), stall: w.Stall, conns: w.C}
	if w.Rate > 0 {
		r.conns = w.Conns
	}
	if r.sinks, err = startSinks(dir, w, r.see); err != nil {
		return nil, err
	}
	r.template = requestTemplate{targets: []string{r.sinks.target}, receiver: r.sinks.receiver, tenants: w.Tenants, body: jobBody(w.Body)}
	r.template.tls = w.certificate != ""
	return r, nil
}

func (r *run) see(e event) {
	if r.ledger.observe(e) {
		r.tokens.put()
	}
}

// closed submits jobs from..to-1 in a closed loop and returns when their webhooks have come.
func (r *run) closed(ctx context.Context, from, to int) error {
	return r.submit(ctx, newClosedLoop(r.clk, r.tokens, from, to), r.settled)
}

// open submits jobs from..to-1 at a rate and returns when their webhooks have come.
func (r *run) open(ctx context.Context, rate float64, from, to int) error {
	return r.submit(ctx, newOpenLoop(r.clk, schedule{start: r.clk.now(), rate: rate}, from, to), r.settled)
}

// acceptOnly submits jobs from..to-1, as fast as the connections allow, and returns when they are
// acknowledged.
func (r *run) acceptOnly(ctx context.Context, from, to int) error {
	return r.submit(ctx, newClosedLoop(r.clk, nil, from, to), func() bool { return true })
}

// settled reports whether every accepted job's webhook has arrived.
func (r *run) settled() bool {
	return r.ledger.Count(harness.Delivered) >= r.ledger.Count(harness.Accepted)
}

// submit sends the jobs that a yields and waits until settled returns true or the run stalls. Rejected and lost jobs are recorded in
// the ledger. They are an error only if no job was accepted at all.
func (r *run) submit(ctx context.Context, a arrivals, settled func() bool) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	l := load{
		template: r.template, otherHosts: r.otherHosts, ledger: r.ledger, clk: r.clk, arrivals: a, conns: r.conns,
		retryDelay: r.retryDelay,
	}
	var group errgroup.Group
	if open, ok := a.(*openLoop); ok {
		group.Go(func() error { return open.run(ctx) })
	}
	sent := make(chan struct{})
	var rejection error
	group.Go(func() error {
		defer close(sent)
		rejection = l.run(ctx)
		return nil
	})

	err := r.watch(ctx, sent, settled)
	cancel()
	if ended := group.Wait(); err == nil && !errors.Is(ended, context.Canceled) {
		err = ended
	}
	if err == nil && rejection != nil && r.ledger.Count(harness.Accepted) == 0 {
		err = fmt.Errorf("no job was accepted: %w", rejection)
	}
	if r.rejection == nil {
		r.rejection = rejection
	}
	return err
}

// watch returns when all jobs are sent and settled, or after r.stall without progress.
func (r *run) watch(ctx context.Context, sent <-chan struct{}, settled func() bool) error {
	tick := time.NewTicker(2 * time.Millisecond)
	defer tick.Stop()
	var progress int
	moved := r.clk.now()
	for !(sent == nil && settled()) {
		select {
		case <-sent:
			sent = nil
		case <-ctx.Done():
			return ctx.Err()
		case <-tick.C:
			if n := r.ledger.progress(); n != progress {
				progress, moved = n, r.clk.now()
			}
			if r.clk.now()-moved > int64(r.stall) {
				return nil
			}
		}
	}
	return nil
}
