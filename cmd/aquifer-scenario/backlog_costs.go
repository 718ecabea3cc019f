package main

import (
	"context"
	"fmt"
	"slices"
	"time"
)

func (r *backlogRun) callFarFromValkey(ctx context.Context) error {
	oneAtATime := do(func() error { return r.writeLimits(10_000, 1) }) // the target then sees the order in which jobs start
	if err := inOrder(oneAtATime, r.countTrips, r.timeBulk)(ctx); err != nil {
		return err
	}
	r.fleet.net.heal(ctx)
	return r.awaitDueJobs(ctx)
}

// countTrips compares the median times of single requests with the round trip to Valkey.
func (r *backlogRun) countTrips(ctx context.Context) error {
	user := backlogUser(0)
	owner, jobs := r.owners[user], r.addJobs(21, backlogJob{user: user, delayed: true})
	other := r.home[1-slices.Index(r.home, owner)]
	chat := map[string]any{"model": "small", "messages": []map[string]string{{"role": "user", "content": "Hello"}}}
	for _, request := range []struct {
		name  string
		trips int
		send  func(n int) error
	}{
		{"a submission", 1, func(n int) error { return r.submitOne(owner, n)(ctx) }},
		{"a status at another node", 0, func(n int) error { return r.call(ctx, other, "/jobs/"+r.ledger.History(n).Job.id, nil, new(any)) }},
		{"a model call", 0, func(int) error { return r.call(ctx, owner, "/via/llm/v1/chat/completions", chat, new(any)) }},
	} {
		var times []time.Duration
		for _, n := range jobs {
			took, err := timeStep(ctx, do(func() error { return request.send(n) }))
			if err != nil {
				return err
			}
			times = append(times, took)
		}
		slices.Sort(times)
		median := times[len(times)/2]
		r.report(int(median/roundTrip(ams, iad)) <= request.trips, "%s took %v", request.name, median)
	}
	return nil
}

// timeBulk sends one user's bulk request to each node, and so both to its owner and through a peer.
func (r *backlogRun) timeBulk(ctx context.Context) error {
	const goal = 5 * time.Second
	ctx, cancel := context.WithTimeout(ctx, 6*goal)
	defer cancel()
	for _, m := range r.home {
		jobs := r.addJobs(min(bulkJobs, r.size/4), backlogJob{user: backlogUser(1), inFileOrder: true})
		took, err := timeStep(ctx, r.submitBulk(m, jobs))
		if err != nil {
			return fmt.Errorf("after %v: %w", took, err)
		}
		r.report(took <= goal, "%d jobs in bulk took %v at %s; their owner is %s", len(jobs), took, m.id, r.owners[backlogUser(1)].id)
	}
	return nil
}

// measureCost submits single jobs to the nodes in turn, as a load balancer would, and lets them run at once.
func (r *backlogRun) measureCost(ctx context.Context) error {
	const clientCount = 64
	var requests, clients []step
	for i := range r.size {
		requests = append(requests, eventually(r.submitOne(r.home[i%len(r.home)], r.ledger.Add(backlogJob{user: backlogUser(i)}))))
	}
	for part := range slices.Chunk(requests, r.size/clientCount+1) {
		clients = append(clients, inOrder(part...))
	}
	before := r.resources()
	bytes, err := r.valkeyGrowth(ctx, "used_memory", inOrder(together(clients...), r.awaitDueJobs, after(time.Second)))
	if err != nil {
		return err
	}
	used := r.resources()
	r.report(true, "%.0f jobs for each CPU second of the nodes", float64(r.size)/(used.nodeCPU-before.nodeCPU).Seconds())
	if !r.plain {
		r.report(true, "a completed job took %d bytes and %v of Valkey", bytes/r.size, (used.valkeyCPU-before.valkeyCPU)/time.Duration(r.size))
	}
	return nil
}
