package main

import (
	"context"
	"errors"
	"slices"
	"syscall"
	"time"
)

// scenario is a sequence of faults injected into a cluster under load.
type scenario struct {
	name  string
	about string
	short bool     // part of the short run
	with  []string // providers; nil: all
	nodes int      // total nodes, if not three
	run   func(ctx context.Context, w *testbed) error
	// script replaces run and the steady load. It returns the steps for a testbed that has not started.
	script func(w *testbed) []step
	// replicated turns replication on.
	replicated bool
	// mixed adds the delays, the cancellations and the verdict of a replicated scenario to one without replication.
	mixed bool
	// ownVolume mounts a file system for the second node. Without root, the scenario runs only if --only names it.
	ownVolume bool
	// calm requires that every client request gets a 2xx response.
	calm bool
	// resubmit makes clients repeat each acknowledged key.
	resubmit bool
	// alone keeps other rounds from running at the same time. Repeated keys make five times as many requests, so three such clusters
	// overload two cores, and requests fail for that reason.
	alone bool
	// maxAckWait is the longest time that a client may need to get a job acknowledged, including retries.
	maxAckWait time.Duration
}

const initialNodes = 3

// scenarios returns all scenarios in the order in which they run.
func scenarios() []scenario {
	withValkey := []string{"valkey"}
	return slices.Concat(stopScenarios(), troubleScenarios(), []scenario{
		{
			name: "slow-2s", about: "traffic from one node to the others is delayed by 2 s for 12 s", short: true,
			run: slow(2*time.Second, 12*time.Second), maxAckWait: 12 * time.Second,
		},
		{
			name: "slow-12s", about: "traffic from one node to the others is delayed by 12 s for 20 s", short: true,
			run: slow(12*time.Second, 20*time.Second), maxAckWait: 45 * time.Second,
		},
		{
			name: "frozen", about: "one node is stopped with SIGSTOP for 20 s", short: true,
			run: frozen, maxAckWait: 40 * time.Second,
		},
		{
			name: "partition-one-way", about: "traffic from one node to the others is dropped for 15 s",
			run: partition(false), maxAckWait: 40 * time.Second,
		},
		{
			name: "partition", about: "all traffic between one node and the others is dropped for 15 s", short: true,
			run: partition(true), maxAckWait: 40 * time.Second,
		},
		{
			name: "targets-cut", about: "one node reaches neither targets nor webhook receivers for 6 s",
			run: targetsCut, maxAckWait: 3 * time.Second, calm: true,
		},
		{
			name: "gossip-loss", about: "30% of gossip packets are lost for 20 s", short: true, with: []string{"gossip"},
			run: gossipLoss, maxAckWait: 3 * time.Second, calm: true,
		},
		{
			name: "valkey-killed", about: "Valkey is killed, stays down longer than the heartbeat TTL, and restarts empty", short: true,
			with: withValkey, run: valkeyKilled, maxAckWait: 3 * time.Second, calm: true,
		},
		{
			name: "valkey-cut", about: "one node cannot reach Valkey for 15 s, longer than its heartbeat TTL", with: withValkey,
			run: valkeyCut, maxAckWait: 20 * time.Second,
		},
		{
			name: "valkey-paused", about: "Valkey is stopped with SIGSTOP for 3 s", with: withValkey,
			run: valkeyPaused, maxAckWait: 3 * time.Second, calm: true,
		},
	})
}

// stopScenarios returns the fault-free baseline and the scenarios that stop or kill nodes.
func stopScenarios() []scenario {
	return []scenario{
		{
			name: "calm", about: "nothing happens",
			run: func(ctx context.Context, _ *testbed) error { return pause(ctx, 5*time.Second) }, maxAckWait: 2 * time.Second, calm: true,
		},
		{
			name: "kill", about: "two nodes are killed with -9 one after the other and started again", short: true,
			run: kill, maxAckWait: 15 * time.Second,
		},
		{
			name: "volume-lost", about: "a node is killed with -9 and comes back with an empty disk", short: true,
			run: volumeLost, maxAckWait: 15 * time.Second,
		},
		{
			name: "rolling", about: "each node in turn is stopped with SIGTERM and started again, while clients repeat every key", short: true,
			run: rolling, maxAckWait: 5 * time.Second, calm: true, resubmit: true, alone: true,
		},
		{
			name: "killed-leaving", about: "a node is stopped with SIGTERM and killed with -9 while it hands its work over, three times",
			run: killedLeaving, maxAckWait: 15 * time.Second,
		},
		{
			name: "scale", about: "two nodes join, then three leave for good, while clients repeat every key", short: true, nodes: 5,
			run: scale, maxAckWait: 5 * time.Second, calm: true, resubmit: true, alone: true,
		},
		{
			name: "ordered", about: "10,000 jobs with 100 order keys meet a rolling restart, a new node, kill -9 and two lost disks", nodes: 4,
			script: ordered, replicated: true,
			maxAckWait: 45 * time.Second, // with shared idempotency, a dead node's claim blocks its key for 30 s
		},
	}
}

func kill(ctx context.Context, w *testbed) error {
	return inOrder(w.outage(w.members[1], 8*time.Second), after(5*time.Second), w.outage(w.members[0], 8*time.Second))(ctx)
}

// outage kills a node and restarts it with its data after down.
func (w *testbed) outage(m *member, down time.Duration) step {
	return func(ctx context.Context) error { return w.crash(ctx, m, down, false) }
}

func volumeLost(ctx context.Context, w *testbed) error {
	return w.crash(ctx, w.members[1], 8*time.Second, true)
}

func rolling(ctx context.Context, w *testbed) error {
	var steps []step
	for _, m := range w.up() {
		steps = append(steps, do(m.terminate), m.start, after(2*time.Second))
	}
	return inOrder(steps...)(ctx)
}

// killedLeaving kills a node during its handoff, which begins after the one-second quiesce period of a graceful shutdown.
func killedLeaving(ctx context.Context, w *testbed) error {
	m := w.members[1]
	leave := do(func() error { return m.Signal(syscall.SIGTERM) })
	var steps []step
	for _, delay := range []time.Duration{1000 * time.Millisecond, 1050 * time.Millisecond, 1200 * time.Millisecond} {
		steps = append(steps, leave, after(delay), w.outage(m, 3*time.Second), after(4*time.Second))
	}
	return inOrder(steps...)(ctx)
}

func scale(ctx context.Context, w *testbed) error {
	steps := []step{startAll(w.members[initialNodes:]...), after(5 * time.Second)}
	for _, m := range w.members[:initialNodes] {
		steps = append(steps, do(m.terminate), after(2*time.Second))
	}
	return inOrder(steps...)(ctx)
}

func slow(by, lasting time.Duration) func(context.Context, *testbed) error {
	return func(ctx context.Context, w *testbed) error {
		from := w.members[1].id
		return w.during(ctx, lasting, func() error {
			return w.eachPeer(from, func(to endpoint) error { return w.net.slow(from, to, by) })
		})
	}
}

func frozen(ctx context.Context, w *testbed) error {
	m := w.members[1]
	defer w.disturb("frozen", m.id)()
	return stall(m.Supervisor, 20*time.Second)(ctx)
}

func partition(bothWays bool) func(context.Context, *testbed) error {
	return func(ctx context.Context, w *testbed) error {
		from := w.members[1].id
		defer w.disturb("partition", from)()
		return w.during(ctx, 15*time.Second, func() error {
			if bothWays {
				return w.isolate(from)
			}
			return w.eachPeer(from, func(to endpoint) error { return w.net.drop(from, to) })
		})
	}
}

func targetsCut(ctx context.Context, w *testbed) error {
	m := w.members[1]
	defer w.disturb(targetsCutCause, m.id)()
	return w.during(ctx, 6*time.Second, func() error { return errors.Join(w.net.drop(m.id, target), w.net.drop(m.id, receiver)) })
}

func gossipLoss(ctx context.Context, w *testbed) error {
	return w.during(ctx, 20*time.Second, func() error {
		w.net.lose(w.nodeIDs(), 0.3)
		return nil
	})
}

func valkeyKilled(ctx context.Context, w *testbed) error {
	return inOrder(w.valkey.crash, after(10*time.Second), w.valkey.start)(ctx)
}

// valkeyCut disconnects a single node from Valkey. That must not cause any duplicate execution.
func valkeyCut(ctx context.Context, w *testbed) error {
	m := w.members[1]
	return w.during(ctx, 3*instanceTTL, func() error { return w.net.drop(m.id, valkey) })
}

func valkeyPaused(ctx context.Context, w *testbed) error {
	return stall(w.valkey.Supervisor, 3*time.Second)(ctx)
}
