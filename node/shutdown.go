package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/peers/replication"
)

const (
	// cleanupTime is the end of the shutdown timeout that is reserved for the phases after the wait for work. A timeout
	// shorter than twice this reserves half.
	cleanupTime = 5 * time.Second
	// maxPhaseTime limits each of those phases, even if more time is left.
	maxPhaseTime = 3 * time.Second
)

// deadlines holds the end of each phase of a shutdown, in order.
type deadlines struct {
	work     time.Time // work finishes or is handed off
	abort    time.Time // aborted attempts are recorded, and clients finish reading their responses
	servers  time.Time // the servers close their remaining connections
	features time.Time // features flush and deregister
	late     time.Time // attempts that a stalled disk has delayed undo what they have begun
	store    time.Time // the store closes; it has the last tenth of the cleanup time to itself
}

// newDeadlines divides a shutdown of length limit into phases. With a grace of zero, the cleanup may use all of limit.
func newDeadlines(now time.Time, limit, grace time.Duration) deadlines {
	cleanup := min(cleanupTime, limit)
	if grace > 0 {
		cleanup = min(cleanupTime, limit/2)
	}
	end := now.Add(limit)
	return deadlines{
		work: end.Add(-cleanup), abort: end.Add(-cleanup / 2), servers: end.Add(-cleanup * 2 / 5),
		features: end.Add(-cleanup / 5), late: end.Add(-cleanup / 10), store: end,
	}
}

// shutdown stops the node in an order that loses no work: reject new jobs, let load balancers notice, close the port, finish
// or hand off the work, abort what remains, and close the store. Each step has a deadline, and a failed step does not prevent
// the next. A node that hands off its work closes the port afterwards, because its peers look up keys here until then.
//
// grace is the time allowed for the whole shutdown, which only the calls of routes may exceed (shutdown_calls.go). It is zero if the
// store has failed or the node is superseded, and the node then waits for no work.
func (n *Node) shutdown(p *parts, t *tasks, grace time.Duration) error {
	log, limit := n.deps.Logger, cmp.Or(grace, min(cleanupTime, n.cfg.ShutdownTimeout()))
	plan := newDeadlines(time.Now(), limit, grace)
	workCtx, cancel := context.WithDeadline(p.superseded, plan.work)
	defer cancel()
	defer context.AfterFunc(p.superseded, t.stopQueues)()
	calls := n.newCallDrain(p, plan.work, grace)
	workEnded, featuresEnded := make(chan struct{}), make(chan struct{})
	calls.begin()
	n.draining.Store(true)
	awaitFeatures := p.drainFeatures(workCtx)
	log.Info("draining", "timeout", limit.String(), "call_timeout", calls.limit.String())

	calls.quiesce(workCtx, min(n.cfg.ShutdownQuiesce(), grace/2))
	if calls.sitesOpen {
		calls.serveSitesAlone(workCtx, plan.abort)
	}
	p.beforePortCloses(workCtx, calls)
	serveCtx, stopServing := context.WithCancel(context.Background())
	defer stopServing()
	servedEmbedded := async(n.embedded.shutdown)
	served := n.closePort(serveCtx, p, workEnded, featuresEnded)
	var work sync.WaitGroup
	if grace > 0 {
		n.finishWork(workCtx, p, t, calls, &work)
	}
	close(workEnded)
	calls.reject()
	if grace > 0 && p.superseded.Err() == nil && p.hasSuccessors() {
		p.hub.CloseAll() // the jobs have moved, and their streams must not wait for WebSocket sessions
	}
	awaitFeatures()
	close(featuresEnded)
	plan = calls.replan(plan, time.Now())
	if grace > 0 && p.superseded.Err() != nil {
		settling, cancel := context.WithTimeout(context.Background(), min(time.Until(plan.work), replication.SettleTime))
		defer cancel()
		p.yield(settling, t)
	}

	t.stopQueues()
	t.stopBackground()
	p.hub.CloseAll()
	calls.abort()
	aborted := runPhase(plan.abort, log,
		step{"attempts", t.queues.Wait},
		step{"completions", func() error { p.completion.Wait(); return nil }},
		step{"work", func() error { work.Wait(); return nil }}, // the handoff may still be recording a peer's response
		step{"requests", func() error { <-served; <-servedEmbedded; return nil }})
	stopServing()
	n.embedded.close()
	servers := runPhase(plan.servers, log,
		step{"server", p.server.Close}, step{"debug server", t.closeDebug}, step{"background tasks", t.background.Wait})
	left := p.backlog() + p.heldJobs()
	features := runPhase(plan.features, log, p.stopSteps(plan.features)...)
	late := runPhase(plan.late, log, step{"late attempts", t.queues.Wait})
	store := runPhase(plan.store, log, step{"store", func() error { return n.close(p) }})
	log.Info("stopped", "left_on_disk", left)
	return errors.Join(aborted, servers, features, late, store)
}

func (p *parts) beforePortCloses(ctx context.Context, calls *callDrain) {
	for _, f := range p.features {
		if f.closing != nil {
			f.closing(ctx, calls)
		}
	}
}

// closePort shuts the server down once nothing needs the port, and then closes the channel. The caller closes the connections that
// stay open.
func (n *Node) closePort(ctx context.Context, p *parts, workEnded, featuresEnded <-chan struct{}) <-chan struct{} {
	staysOpen := p.hasSuccessors() || n.hasRoutes()
	return async(func() {
		if staysOpen {
			<-workEnded
		}
		if p.cluster != nil && p.cluster.HasAvailablePeer() { // it bridges clients to the WebSocket sessions that are left
			<-featuresEnded
		}
		_ = p.server.Shutdown(ctx)
	})
}

// drainFeatures calls the features' drain hooks, and returns a function that waits for all of them. A second call does nothing.
func (p *parts) drainFeatures(ctx context.Context) (wait func()) {
	if p.drained {
		return func() {}
	}
	p.drained = true
	var waits []func()
	for _, f := range slices.Backward(p.features) {
		if f.drain == nil {
			continue
		}
		if wait := f.drain(ctx); wait != nil {
			waits = append(waits, wait)
		}
	}
	return func() {
		for _, wait := range waits {
			wait()
		}
	}
}

// stopSteps returns the features' stop hooks as steps.
func (p *parts) stopSteps(deadline time.Time) (steps []step) {
	for _, f := range slices.Backward(p.features) {
		if f.stop != nil {
			steps = append(steps, step{f.name, func() error { return f.stop(deadline) }})
		}
	}
	return steps
}

// step is one named step of the shutdown.
type step struct {
	name string
	do   func() error
}

// run runs the step and waits for it until ctx ends. A timeout is logged but is not an error, because all work is on disk.
func (s step) run(ctx context.Context, log *slog.Logger) error {
	done := make(chan error, 1)
	go func() { done <- s.do() }()
	select {
	case err := <-done:
		if err != nil {
			return fmt.Errorf("stop %s: %w", s.name, err)
		}
		return nil
	case <-ctx.Done():
		log.Warn("not stopped in time", "step", s.name)
		return nil
	}
}

// runPhase runs steps one after another. It waits for them until deadline, and for at most maxPhaseTime.
func runPhase(deadline time.Time, log *slog.Logger, steps ...step) error {
	ctx, cancel := context.WithTimeout(context.Background(), min(time.Until(deadline), maxPhaseTime))
	defer cancel()
	var errs []error
	for _, s := range steps {
		errs = append(errs, s.run(ctx, log))
	}
	return errors.Join(errs...)
}

// async runs do in a goroutine and returns a channel that is closed when do returns.
func async(do func()) <-chan struct{} {
	done := make(chan struct{})
	go func() {
		defer close(done)
		do()
	}()
	return done
}

// await waits until done is closed or ctx ends.
func await(ctx context.Context, done <-chan struct{}) {
	select {
	case <-done:
	case <-ctx.Done():
	}
}
