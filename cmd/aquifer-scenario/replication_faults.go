package main

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"syscall"
	"time"
)

// replicationFault is one kind of fault of the seeded runs.
type replicationFault struct {
	name    string
	inject  func(injection, context.Context) error
	replica bool // it needs Valkey's replica
}

func replicationFaults() []replicationFault {
	return []replicationFault{
		{name: "wipe", inject: injection.wipeOne},
		{name: "wipe-two", inject: injection.wipeTwo},
		{name: "wipe-in-takeover", inject: injection.wipeInTakeover},
		{name: "wipe-in-handoff", inject: injection.wipeInHandoff},
		{name: "return-with-disk", inject: injection.returnWithDisk},
		{name: "cut", inject: injection.cut},
		{name: "cut-and-wipe", inject: injection.cutAndWipe},
		{name: "return-cut-off", inject: injection.returnCutOff},
		{name: "valkey-empty", inject: injection.valkeyEmpty},
		{name: "failover", inject: injection.failover, replica: true},
	}
}

// injection is one fault in progress. It begins with all nodes running and all jobs copied.
type injection struct {
	*testbed
	rand    *rand.Rand
	victims []*member // all nodes, in random order
	final   bool      // no fault follows
}

// pastTakeover is a time after which a dead node's jobs have been taken over.
const pastTakeover = takeoverAfter + 1500*time.Millisecond

// upTo returns a random duration below limit.
func (in injection) upTo(limit time.Duration) time.Duration {
	return time.Duration(in.rand.Int64N(int64(limit)))
}

// kill kills nodes with SIGKILL, all at the same time.
func (w *testbed) kill(list ...*member) {
	var ends []func()
	for _, m := range list {
		ends = append(ends, w.disturb(caseDied, m.id))
		_ = m.Signal(syscall.SIGKILL) // fails only if the node is down
	}
	for _, m := range list {
		m.kill()
	}
	for _, end := range ends {
		end()
	}
}

// wipe kills nodes and deletes their disks.
func (w *testbed) wipe(list ...*member) (err error) {
	w.kill(list...)
	for _, m := range list {
		err = errors.Join(err, m.destroy())
	}
	return err
}

// revive starts dead nodes: at once, or around or after their takeover. After the final fault, one may stay down.
func (in injection) revive(ctx context.Context, list ...*member) error {
	if in.final && in.rand.IntN(2) == 0 {
		list = list[1:]
	}
	delays := []time.Duration{0, takeoverAfter - time.Second + in.upTo(time.Second), pastTakeover}
	return inOrder(after(delays[in.rand.IntN(len(delays))]), startAll(list...))(ctx)
}

func (in injection) wipeAndRevive(ctx context.Context, list ...*member) error {
	if err := in.wipe(list...); err != nil {
		return err
	}
	return in.revive(ctx, list...)
}

func (in injection) wipeOne(ctx context.Context) error { return in.wipeAndRevive(ctx, in.victims[0]) }

func (in injection) wipeTwo(ctx context.Context) error {
	return in.wipeAndRevive(ctx, in.victims[:2]...)
}

// wipeInTakeover wipes a second node while it moves or adopts the copies of the first. A slow Valkey stretches those steps.
func (in injection) wipeInTakeover(ctx context.Context) error {
	const latency = 20 * time.Millisecond
	first, second := in.victims[0], in.victims[1]
	if err := in.wipe(first); err != nil {
		return err
	}
	defer in.net.heal(context.WithoutCancel(ctx))
	into := in.upTo([]time.Duration{5 * latency, takeoverAfter / 2}[in.rand.IntN(2)])
	err := errors.Join(in.net.slow(second.id, valkey, latency), in.net.slow(in.victims[2].id, valkey, latency))
	if err = errors.Join(err, in.awaitTakeover(ctx, first), pause(ctx, into), in.wipe(second)); err != nil {
		return err
	}
	return in.revive(ctx, first, second)
}

// wipeInHandoff wipes a node that is handing off its jobs, or one of its peers. The handoff begins after the one-second quiesce
// period, and slow responses stretch it.
func (in injection) wipeInHandoff(ctx context.Context) error {
	const latency = 100 * time.Millisecond
	giver, victim := in.victims[0], in.victims[in.rand.IntN(2)]
	defer in.net.heal(context.WithoutCancel(ctx))
	if err := in.eachPeer(giver.id, func(peer endpoint) error { return in.net.slow(peer, giver.id, latency) }); err != nil {
		return err
	}
	stopped := make(chan error, 1)
	go func() { stopped <- giver.terminate() }()
	err := errors.Join(pause(ctx, time.Second+in.upTo(3*latency)), in.wipe(victim))
	dead := []*member{victim}
	if stopErr := <-stopped; victim != giver {
		err, dead = errors.Join(err, stopErr), append(dead, giver)
	}
	if err != nil {
		return err
	}
	return in.revive(ctx, dead...)
}

// returnWithDisk kills a node, which returns with its disk during or after its takeover.
func (in injection) returnWithDisk(ctx context.Context) error {
	m := in.victims[0]
	in.kill(m)
	down := takeoverAfter - 500*time.Millisecond + in.upTo(2*time.Second)
	return inOrder(after(down), m.start)(ctx)
}

// withoutValkey cuts a node from Valkey while do runs, and waits until the node is back.
func (in injection) withoutValkey(ctx context.Context, m *member, do func() error) error {
	defer in.disturb(caseKeyAgain, m.id)()
	err := in.during(ctx, 0, func() error {
		if err := in.net.drop(m.id, valkey); err != nil {
			return err
		}
		return do()
	})
	return errors.Join(err, await(ctx, startTimeout, in.replicated))
}

// cut disconnects a running node from Valkey and from its peers, which then take over its jobs.
func (in injection) cut(ctx context.Context) error {
	m := in.victims[0]
	defer in.disturb(caseCutOff, m.id)()
	return in.withoutValkey(ctx, m, func() error {
		return errors.Join(in.isolate(m.id), pause(ctx, pastTakeover+in.upTo(3*time.Second)))
	})
}

// cutAndWipe wipes a node that is cut from Valkey, and so has jobs without a copy. Its peers reach it, so they must not take it
// over before then.
func (in injection) cutAndWipe(ctx context.Context) error {
	m := in.victims[0]
	err := in.withoutValkey(ctx, m, func() error {
		defer in.record(disturbance{What: caseNotCopied, Place: m.id, From: time.Now(), Volume: true})()
		return errors.Join(pause(ctx, time.Second+in.upTo(4*time.Second)), in.wipe(m))
	})
	if err != nil {
		return err
	}
	return in.revive(ctx, m)
}

// returnCutOff starts a node with its disk after its takeover, while it cannot reach Valkey.
func (in injection) returnCutOff(ctx context.Context) error {
	m := in.victims[0]
	in.kill(m)
	if err := pause(ctx, pastTakeover); err != nil {
		return err
	}
	var started error
	var starting sync.WaitGroup // with the valkey provider, the node is not ready before the cut ends
	defer in.disturb(caseReturned, m.id)()
	err := in.withoutValkey(ctx, m, func() error {
		starting.Go(func() { started = m.start(ctx) })
		return pause(ctx, 4*time.Second)
	})
	starting.Wait()
	return errors.Join(err, started)
}

// valkeyEmpty restarts Valkey without its data, and wipes a node as soon as all report that they have copied their jobs again.
func (in injection) valkeyEmpty(ctx context.Context) error {
	in.killValkeys()
	killed := time.Now()
	if err := errors.Join(pause(ctx, in.upTo(pastTakeover)), in.valkey.start(ctx), in.startReplica(ctx)); err != nil {
		return err
	}
	for _, m := range in.members {
		copied := func(context.Context) error { return m.logged("checked the copies of all jobs", killed) }
		if err := await(ctx, startTimeout, copied); err != nil {
			return err
		}
	}
	if err := await(ctx, startTimeout, in.replicated); err != nil {
		return err
	}
	return in.wipeOne(ctx)
}

// failover lets Valkey's replica fall behind, and then kills Valkey and wipes a node at the same time. The replica gets Valkey's
// address, as with a managed service.
func (in injection) failover(ctx context.Context) error {
	m := in.victims[0]
	keysBack := in.loseKeys()
	end := in.record(disturbance{What: caseNotCopied, Place: m.id, From: time.Now(), Volume: true})
	err := errors.Join(in.net.drop(valkey, replica), pause(ctx, in.upTo(2*time.Second)))
	in.valkey.kill()
	err = errors.Join(err, in.wipe(m))
	end()
	in.net.heal(ctx)
	if err = errors.Join(err, pause(ctx, in.upTo(time.Second)), in.promoteReplica(ctx), await(ctx, startTimeout, in.replicated)); err != nil {
		return err
	}
	keysBack()
	return in.revive(ctx, m)
}

// loseKeys records that any node may accept a key again, until end is called.
func (in injection) loseKeys() (end func()) {
	var ends []func()
	for _, id := range in.nodeIDs() {
		ends = append(ends, in.disturb(caseKeyAgain, id))
	}
	return func() {
		for _, end := range ends {
			end()
		}
	}
}

// awaitTakeover waits until the takeover of a node begins, which deletes its lease.
func (in injection) awaitTakeover(ctx context.Context, m *member) error {
	return in.valkey.await(ctx, "EXISTS aquifer:{default}:lease:"+string(m.id), ":0")
}
