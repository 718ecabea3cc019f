package main

import (
	"context"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/internal/testkit/harness"
)

// overloadTime is how long a cluster is offered twice its capacity.
const overloadTime = 8 * time.Second

// overloadedCluster holds the figures of six nodes that get the jobs of new users at twice their capacity.
type overloadedCluster struct {
	Build    string  `json:"build"`
	Capacity float64 `json:"capacity_jobs_per_second"`
	// During and Overall are the rates at which jobs ended, as shares of the capacity: while they were offered, and until the last one ended.
	During  float64 `json:"share_during"`
	Overall float64 `json:"share_overall"`
	// Dials counts the connections that the nodes opened, and Retries the requests that clients had to repeat. Both are for each job.
	Dials   float64 `json:"connections"`
	Retries float64 `json:"retries"`
}

func (r *fleetRig) measureOverload(ctx context.Context, b fleetBuild) (o overloadedCluster, _ error) {
	c, w, ledger := &fleetCluster{build: b, provider: "gossip", saturated: true}, fleetWork{newUsers: true}, r.run.ledger
	if err := r.startCluster(ctx, c, 6); err != nil {
		return o, err
	}
	ctxtime.Sleep(ctx, settleTime)
	for range 3 { // the best pass counts, because a capacity that is too low would offer no overload
		began := time.Now()
		if err := r.send(ctx, w, 2*r.Requests, c); err != nil {
			return o, err
		}
		o = overloadedCluster{Build: b.name, Capacity: max(o.Capacity, perSecond(2*r.Requests, time.Since(began)))}
	}
	before, err := c.usage(ctx)
	if err != nil {
		return o, err
	}
	w.rate = 2 * o.Capacity
	count, began := int(w.rate*overloadTime.Seconds()), time.Now()
	delivered, retried, dialed := ledger.Count(harness.Delivered), ledger.retried.Load(), r.dials.Load()
	during := make(chan int, 1)
	defer time.AfterFunc(overloadTime, func() { during <- ledger.Count(harness.Delivered) - delivered }).Stop()
	if err := r.send(ctx, w, count, c); err != nil {
		return o, err
	}
	o.Overall = perSecond(count, time.Since(began)) / o.Capacity
	o.During = perSecond(<-during, overloadTime) / o.Capacity
	after, err := c.usage(ctx)
	o.Dials = (after.dials - before.dials - float64(r.dials.Load()-dialed)) / float64(count)
	o.Retries = float64(ledger.retried.Load()-retried) / float64(count)
	return o, err
}
