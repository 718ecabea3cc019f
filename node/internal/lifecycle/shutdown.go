package lifecycle

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/replication"
)

// Shutdown stops the node in an order that loses no work: reject new jobs, let load balancers notice, close the port, finish
// or hand off the work, abort what remains, and close the store. Each step has a deadline, and a failed step does not prevent
// the next. A node that hands off its work closes the port afterwards, because its peers look up keys here until then.
//
// grace is the time allowed for the whole shutdown, which only the calls of routes may exceed (calls.go). It is zero if the
// store has failed or the node is superseded, and the node then waits for no work.
func (n *Node) Shutdown(grace time.Duration) error {
	log, limit := n.Logger, cmp.Or(grace, min(cleanupTime, n.Timeout))
	plan := newDeadlines(time.Now(), limit, grace)
	workCtx, cancel := context.WithDeadline(n.Superseded, plan.work)
	defer cancel()
	defer context.AfterFunc(n.Superseded, n.stopQueues)()
	calls := n.newCallDrain(plan.work, grace)
	workEnded, featuresEnded := make(chan struct{}), make(chan struct{})
	calls.begin()
	n.Draining.Store(true)
	n.announceCut(plan.work, min(n.Quiesce, grace/2))
	awaitFeatures := n.drainFeatures(workCtx)
	log.Info("draining", "timeout", limit.String(), "call_timeout", calls.limit.String())
	calls.quiesce(workCtx, min(n.Quiesce, grace/2))
	if calls.sitesOpen {
		calls.serveSitesAlone(workCtx, plan.abort)
	}
	n.beforePortCloses(workCtx, calls)
	serveCtx, stopServing := context.WithCancel(context.Background())
	defer stopServing()
	servedEmbedded := chans.Go(n.Embedded.shutdown)
	served := n.closePort(serveCtx, workEnded, featuresEnded)
	var work sync.WaitGroup
	if grace > 0 {
		n.finishWork(workCtx, calls, &work)
	}
	close(workEnded)
	calls.reject()
	if grace > 0 && n.Superseded.Err() == nil && n.hasSuccessors() {
		n.Hub.CloseAll() // the jobs have moved, and their streams must not wait for WebSocket sessions
	}
	awaitFeatures()
	close(featuresEnded)
	plan = calls.replan(plan, time.Now())
	if grace > 0 && n.Superseded.Err() != nil {
		settling, cancel := context.WithTimeout(context.Background(), min(time.Until(plan.work), replication.SettleTime))
		defer cancel()
		n.yield(settling)
	}

	n.stopQueues()
	n.stopBackground()
	n.Hub.CloseAll()
	calls.abort()
	aborted := runPhase(plan.abort, log,
		step{"attempts", n.queues.Wait},
		step{"completions", func() error { n.Completion.Wait(); return nil }},
		step{"work", func() error { work.Wait(); return nil }}, // the handoff may still be recording a peer's response
		step{"requests", func() error { <-served; <-servedEmbedded; return nil }})
	stopServing()
	n.Embedded.Close()
	servers := n.closeServers(plan.servers)
	left := n.Unfinished() + n.Features.soleCopies()
	features := runPhase(plan.features, log, n.stopSteps(plan.features)...)
	late := runPhase(plan.late, log, step{"late attempts", n.queues.Wait})
	store := runPhase(plan.store, log, step{"store", n.Close})
	log.Info("stopped", "left_on_disk", left+n.Handoff.FinishedLeft(), "of_those_finished", n.Handoff.FinishedLeft())
	return errors.Join(aborted, servers, features, late, store)
}

// closeServers cuts the remaining connections, and waits for their handlers and the background tasks.
func (n *Node) closeServers(deadline time.Time) error {
	handlersEnd := time.Now().Add(min(time.Until(deadline), MaxPhaseTime))
	err := runPhase(deadline, n.Logger,
		step{"server", n.Server.Close}, step{"debug server", n.closeDebug}, step{"background tasks", n.background.Wait})
	n.awaitRequests(handlersEnd)
	return err
}

func (n *Node) beforePortCloses(ctx context.Context, calls *callDrain) {
	for _, f := range n.Features {
		if f.Closing != nil {
			f.Closing(ctx, calls.closeIfIdle)
		}
	}
}

// closePort shuts the server down once nothing needs the port, and then closes the channel. The caller closes the connections that
// stay open.
func (n *Node) closePort(ctx context.Context, workEnded, featuresEnded <-chan struct{}) <-chan struct{} {
	// An SDK gives up on a closed port within two seconds, but waits for the Retry-After of a 503.
	staysOpen := n.hasSuccessors() || len(n.Routes.Routes()) > 0
	return chans.Go(func() {
		if staysOpen {
			<-workEnded
		}
		if n.Cluster != nil && n.Cluster.HasAvailablePeer() { // it bridges clients to the WebSocket sessions that are left
			<-featuresEnded
		}
		_ = n.Server.Shutdown(ctx)
	})
}

// drainFeatures calls the features' Drain hooks, and returns a function that waits for all of them. A second call does nothing.
func (n *Node) drainFeatures(ctx context.Context) (wait func()) {
	if n.drained {
		return func() {}
	}
	n.drained = true
	var waits []func()
	for _, f := range slices.Backward(n.Features) {
		if f.Drain == nil {
			continue
		}
		if wait := f.Drain(ctx); wait != nil {
			waits = append(waits, wait)
		}
	}
	return func() {
		for _, wait := range waits {
			wait()
		}
	}
}

// stopSteps returns the features' Stop hooks as steps.
func (n *Node) stopSteps(deadline time.Time) (steps []step) {
	for _, f := range slices.Backward(n.Features) {
		if f.Stop != nil {
			steps = append(steps, step{f.Name, func() error { return f.Stop(deadline) }})
		}
	}
	return steps
}
