package lifecycle

import (
	"context"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/chans"
)

// finishWork finishes or hands off the node's jobs until ctx ends, and then its calls. Jobs come first, because a supervisor may
// kill the node before the calls have ended. work tracks the goroutines, which a stalled disk can delay beyond their deadlines.
func (n *Node) finishWork(ctx context.Context, calls *callDrain, work *sync.WaitGroup) {
	if n.hasSuccessors() {
		n.stopQueues() // so that no async call starts after the check below
	}
	idle := calls.closeIfIdle()
	callsEnded := chans.Go(calls.await)
	emptied := chans.Go(func() { n.emptyQueues(ctx) })
	work.Go(func() { <-emptied; <-callsEnded })
	chans.Await(ctx, emptied) // the handoff logs what it has left
	n.stopQueues()
	if idle && calls.inProgress() == 0 || !n.hasSuccessors() {
		<-callsEnded
		return
	}

	last, cancel := calls.handoffContext(ctx, callsEnded)
	defer cancel()
	handed := chans.Go(func() {
		<-emptied
		n.Holds.Close()
		n.Handoff.Drain(last, callsEnded, func() bool {
			calls.abort()
			n.awaitAttempts(last, func() { _ = n.queues.Wait() }) // the shutdown reports the error
			return true
		})
	})
	work.Go(func() { <-handed })
	<-callsEnded
	chans.Await(last, handed)
}

// announceCut passes the time at which attempts are cut to the queues. A handoff cuts them early: see awaitAttempts.
func (n *Node) announceCut(workEnd time.Time, quiesce time.Duration) {
	if n.hasSuccessors() {
		workEnd = workEnd.Add(-max(time.Until(workEnd)-quiesce, 0) / 2)
	}
	n.Jobs.FinishBy(workEnd)
	n.Webhooks.FinishBy(workEnd)
}

// emptyQueues hands the work off to peers. Without peers it waits for the work to finish, and then checks for peers again.
// It returns at the latest when ctx ends.
func (n *Node) emptyQueues(ctx context.Context) {
	if !n.hasSuccessors() {
		n.awaitIdle(ctx)
	}
	if n.hasSuccessors() {
		n.handOff(ctx)
	}
}

// hasSuccessors reports whether the node can hand its work off.
func (n *Node) hasSuccessors() bool { return n.Handoff != nil && n.Handoff.HasPeers() }

// awaitIdle waits until no job or webhook is queued or in flight, or ctx ends. Jobs come first, because a finished job may queue
// a webhook. It does not wait for retries, or for work that cannot start before the deadline of ctx.
func (n *Node) awaitIdle(ctx context.Context) {
	if n.Jobs.Settle(ctx) == nil {
		_ = n.Webhooks.Settle(ctx) // if ctx ends, the deliveries stay pending on disk
	}
}

// handOff stops the queues and hands their work to peers while the attempts in flight finish. It aborts the attempts that
// take too long, so that their jobs and keys are handed off too. It leaves the calls of routes running.
func (n *Node) handOff(ctx context.Context) {
	n.stopQueues()
	n.Holds.Close()
	awaitJobs := func() { n.awaitJobs(ctx) }
	var finished bool
	settled := chans.Go(func() { finished = n.awaitAttempts(ctx, awaitJobs) })
	defer func() { <-settled }()
	n.Handoff.Drain(ctx, settled, func() bool {
		if <-settled; finished {
			return false
		}
		n.Hub.CloseAll()
		n.Worker.InterruptJobs()
		n.AbortDeliveries()
		n.awaitAttempts(ctx, awaitJobs)
		return true
	})
}

// awaitJobs waits until the queues have stopped or only calls are in flight, or ctx ends.
func (n *Node) awaitJobs(ctx context.Context) {
	ctx, stopped := context.WithCancel(ctx)
	go func() {
		defer stopped()
		_ = n.queues.Wait() // the shutdown reports the error
	}()
	pollUntil(ctx, func() bool {
		calls, jobs := n.Worker.Running()
		return calls > 0 && jobs == 0 && n.webhooksStopped.Load()
	})
}

// awaitAttempts waits until attempts has returned and no stream can still confirm a result. It uses at most half of the time
// left in ctx. The other half is for handing off the work that these attempts leave. It returns false after a timeout.
func (n *Node) awaitAttempts(ctx context.Context, attempts func()) bool {
	deadline, _ := ctx.Deadline()
	ctx, cancel := context.WithTimeout(ctx, time.Until(deadline)/2)
	defer cancel()
	for _, s := range []step{
		{"open attempts", func() error { attempts(); return nil }},
		{"cancellations", func() error { n.Canceller.Wait(); return nil }},
		{"confirmations", func() error { n.Completion.Wait(); return nil }},
	} {
		if ctx.Err() == nil { // after a timeout, attempts still in flight could add confirmations during the wait
			_ = s.run(ctx, n.Logger)
		}
	}
	return ctx.Err() == nil
}
