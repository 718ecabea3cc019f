package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/testkit/harness"
)

// paced is a configuration in which a node starts 10 jobs a second.
const paced = "defaults:\n  rps: 10\n  max_concurrent: 4\nwebhooks:\n  rps: 5000\n  max_concurrent: 256\n"

// superseded starts a second process under a node's ID, on an empty disk, as a rolling deployment without volumes does. The first
// has slow attempts in flight. It must let them end, so that no job runs twice.
func superseded(w *testbed) []step {
	first, nodes, jobs := w.members[0], len(w.members), w.newBatch("backlog"+slowSuffix, 100)
	second, err := w.newSuccessor(first)
	if err != nil {
		return []step{do(func() error { return err })}
	}
	return []step{
		do(func() error { return errors.Join(first.WriteConfig(paced), second.WriteConfig(paced)) }),
		w.launch(nodes), jobs.ownedBy(first), jobs.submit(first, time.Second), jobs.allReplicated(), jobs.finished(90),
		func(ctx context.Context) error {
			if w.provider == "static" { // the member list has one address for both, which now leads to the second
				first.proxies[0].close()
				second.proxies[0].addr, second.Env["AQUIFER_CLUSTER_SELF_ADDR"] = first.peers, "http://"+first.peers
			}
			return second.start(ctx)
		},
		w.expect(eventually(first.hasState("superseded"))),
		w.expect(func(ctx context.Context) error {
			if first.Ready(ctx) {
				return errors.New("the superseded process is ready")
			}
			return nil
		}),
		jobs.finished(30), do(first.terminate),
	}
}

// newSuccessor adds a member that has m's node ID, but its own disk and addresses. The testbed must not have started.
func (w *testbed) newSuccessor(m *member) (*member, error) {
	next, err := w.newMember(m.id + "-next")
	if err != nil {
		return nil, err
	}
	w.configure(next, m.Env["AQUIFER_VALKEY_URL"])
	next.Env["AQUIFER_NODE_ID"], next.Env["AQUIFER_CLUSTER_SELF_ID"] = string(m.id), string(m.id)
	w.members = append(w.members, next)
	return next, nil
}

// converged waits until every running node of a cluster lists all the others as active.
func (w *testbed) converged(ctx context.Context) error {
	return await(ctx, patience, func(ctx context.Context) error {
		for _, m := range w.up() {
			seen, err := m.sees(ctx)
			if err != nil {
				return err
			}
			if w.provider != standalone && slices.ContainsFunc(w.up(), func(o *member) bool { return !seen[o.id] }) {
				return fmt.Errorf("%s lists only %v", m.id, slices.Sorted(maps.Keys(seen)))
			}
		}
		return nil
	})
}

// finishedElsewhere starts the nodes, and finishes jobs of the first node's tenants on the others while it is down.
func (w *testbed) finishedElsewhere(batches ...*batch) step {
	owner, peer := w.members[0], w.members[1]
	w.set("AQUIFER_REPLICATION", "off") // the copies would also find the keys
	var choose, run []step
	for _, b := range batches {
		choose, run = append(choose, b.ownedBy(owner)), append(run, b.submit(peer, time.Second), b.finished(0))
	}
	return inOrder(w.launch(len(w.members)), inOrder(choose...), do(owner.terminate), inOrder(run...), owner.start, w.converged)
}

// stall suspends a process for d, during which the steps begin.
func stall(p *harness.Supervisor, d time.Duration, steps ...step) step {
	return inOrder(do(p.Freeze), together(append(steps, inOrder(after(d), do(p.Thaw)))...))
}

// onlyDeferred returns an error if a request has failed in any other way than with 503 and Retry-After.
func (w *testbed) onlyDeferred(context.Context) error {
	a := w.account()
	for _, e := range w.ledger.snapshot() {
		a.FailedCalls -= e.Deferred
	}
	if a.FailedCalls > 0 {
		return fmt.Errorf("%d failed requests lacked the status 503 or Retry-After: %v", a.FailedCalls, a.FailedBy)
	}
	return nil
}

// peerStalled suspends a peer that has some of a tenant's finished jobs. Only that tenant may have to wait for it. The second
// stall outlasts the time for which the owner holds a request.
func peerStalled(w *testbed) []step {
	const brief, long, delayAtMost = 4 * time.Second, 7 * time.Second, 2500 * time.Millisecond
	owner, peer, jobs, others := w.members[0], w.members[1], w.newBatch("repeated", 80), w.newBatch("unrelated", 60)
	return []step{
		w.finishedElsewhere(jobs), others.ownedBy(owner),
		w.expect(jobs.atMost(jobs.size-1, "missed the peer", func(e entry) bool { return e.Owner != peer.id })),
		stall(peer.Supervisor, brief, jobs.submit(owner, 0), others.submit(owner, brief)),
		stall(peer.Supervisor, long, jobs.submit(owner, 0)), w.expect(w.onlyDeferred),
		w.expect(others.atMost(0, "waited for the peer", func(e entry) bool { return e.Acked.Sub(e.Sent) > delayAtMost })),
	}
}

// valkeyStalled repeats keys at a node that can learn of their jobs only from Valkey or from a peer.
func valkeyStalled(w *testbed) []step {
	m, brief, long := w.members[0], w.newBatch("brief", 40), w.newBatch("long", 40)
	w.set("AQUIFER_REMOTE_IDEMPOTENCY_ENABLED", "true")
	return []step{
		w.finishedElsewhere(brief, long),
		stall(w.valkey.Supervisor, 300*time.Millisecond, brief.submit(m, 0)), after(slack),
		stall(w.valkey.Supervisor, 4*time.Second, long.submit(m, 0)), w.expect(w.onlyDeferred),
	}
}

// valkeyOnlyCut cuts a member with a backlog from Valkey, but not from its peers. They may take over its jobs only once it is dead.
func valkeyOnlyCut(w *testbed) []step {
	m, jobs := w.members[0], w.newBatch("backlog", 200)
	return []step{
		do(func() error { return m.WriteConfig(paced) }),
		w.launch(len(w.members)), jobs.ownedBy(m), jobs.submit(m, time.Second), jobs.allReplicated(),
		do(func() error { return w.net.drop(m.id, valkey) }), after(4 * takeoverAfter), // also longer than instanceTTL
		w.expect(jobs.atMost(0, "were taken over from the running member", func(e entry) bool {
			return slices.ContainsFunc(e.Calls, func(c event) bool { return c.Node != m.id })
		})),
		// The outcomes reach Valkey before the member dies, so its death excuses no more than the attempt in flight.
		func(ctx context.Context) error { w.net.heal(ctx); return nil }, after(slack), eventually(w.replicated), after(slack),
		w.expect(jobs.atMost(jobs.size-1, "finished before the kill", func(e entry) bool { return e.ended() })),
		do(func() error { w.kill(m); return nil }),
	}
}
