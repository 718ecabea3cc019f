package node

import (
	"context"
	"sync"
	"time"
)

// finishWork finishes or hands off the node's jobs until ctx ends, and then its calls. Jobs come first, because a supervisor may
// kill the node before the calls have ended. work tracks the goroutines, which a stalled disk can delay beyond their deadlines.
func (n *Node) finishWork(ctx context.Context, p *parts, t *tasks, calls *callDrain, work *sync.WaitGroup) {
	if p.hasSuccessors() {
		t.stopQueues() // so that no async call starts after the check below
	}
	idle := calls.closeIfIdle()
	callsEnded := async(calls.await)
	emptied := async(func() { n.emptyQueues(ctx, p, t) })
	work.Go(func() { <-emptied; <-callsEnded })
	await(ctx, emptied) // the handoff logs what it has left
	t.stopQueues()
	if idle && calls.inProgress() == 0 || !p.hasSuccessors() {
		<-callsEnded
		return
	}

	last, cancel := calls.handoffContext(ctx, callsEnded)
	defer cancel()
	handed := async(func() {
		<-emptied
		p.holds.Close()
		p.handoff.Drain(last, callsEnded, func() bool {
			calls.abort()
			n.awaitAttempts(last, p, func() { _ = t.queues.Wait() }) // the shutdown reports the error
			return true
		})
	})
	work.Go(func() { <-handed })
	<-callsEnded
	await(last, handed)
}

// emptyQueues hands the work off to peers. Without peers it waits for the work to finish, and then checks for peers again.
// It returns at the latest when ctx ends.
func (n *Node) emptyQueues(ctx context.Context, p *parts, t *tasks) {
	if !p.hasSuccessors() {
		p.awaitIdle(ctx)
	}
	if p.hasSuccessors() {
		n.handOff(ctx, p, t)
	}
}

// hasSuccessors reports whether the node can hand its work off.
func (p *parts) hasSuccessors() bool { return p.handoff != nil && p.handoff.HasPeers() }

// awaitIdle waits until no job or webhook is queued or in flight, or ctx ends. Jobs come first, because a finished job may queue
// a webhook. It does not wait for retries, or for work that cannot start before the deadline of ctx.
func (p *parts) awaitIdle(ctx context.Context) {
	if p.jobs.Settle(ctx) == nil {
		_ = p.webhooks.Settle(ctx) // if ctx ends, the deliveries stay pending on disk
	}
}

// handOff stops the queues and hands their work to peers while the attempts in flight finish. It aborts the attempts that
// take too long, so that their jobs and keys are handed off too. It leaves the calls of routes running.
func (n *Node) handOff(ctx context.Context, p *parts, t *tasks) {
	t.stopQueues()
	p.holds.Close()
	awaitJobs := func() { p.awaitJobs(ctx, t) }
	var finished bool
	settled := async(func() { finished = n.awaitAttempts(ctx, p, awaitJobs) })
	defer func() { <-settled }()
	p.handoff.Drain(ctx, settled, func() bool {
		if <-settled; finished {
			return false
		}
		p.hub.CloseAll()
		p.jobRunner.Worker.InterruptJobs()
		p.abortDeliveries()
		n.awaitAttempts(ctx, p, awaitJobs)
		return true
	})
}

// awaitJobs waits until the queues have stopped or only calls are in flight, or ctx ends.
func (p *parts) awaitJobs(ctx context.Context, t *tasks) {
	ctx, stopped := context.WithCancel(ctx)
	go func() {
		defer stopped()
		_ = t.queues.Wait() // the shutdown reports the error
	}()
	pollUntil(ctx, func() bool {
		calls, jobs := p.jobRunner.Worker.Running()
		return calls > 0 && jobs == 0 && t.webhooksStopped.Load()
	})
}

// awaitAttempts waits until attempts has returned and no stream can still confirm a result. It uses at most half of the time
// left in ctx. The other half is for handing off the work that these attempts leave. It returns false after a timeout.
func (n *Node) awaitAttempts(ctx context.Context, p *parts, attempts func()) bool {
	deadline, _ := ctx.Deadline()
	ctx, cancel := context.WithTimeout(ctx, time.Until(deadline)/2)
	defer cancel()
	for _, s := range []step{
		{"open attempts", func() error { attempts(); return nil }},
		{"cancellations", func() error { p.canceller.Wait(); return nil }},
		{"confirmations", func() error { p.completion.Wait(); return nil }},
	} {
		if ctx.Err() == nil { // after a timeout, attempts still in flight could add confirmations during the wait
			_ = s.run(ctx, n.deps.Logger)
		}
	}
	return ctx.Err() == nil
}
