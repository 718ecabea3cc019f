package main

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"
)

const (
	orderKeys       = 100
	jobsPerOrderKey = 100
	// orderedInterval is the time between two jobs of an order key. They arrive in bursts, so that some always wait behind others.
	orderedInterval = time.Second
	orderedBurst    = 10
	// orderedTakeover is the nodes' AQUIFER_TAKEOVER_SECONDS. It is long enough for a killed node to return first.
	orderedTakeover = "8"
	// orderSeparator follows the order key at the start of an ordered job's idempotency key.
	orderSeparator = "."
)

// ordered sends jobs with order keys through every event that moves jobs between nodes.
func ordered(w *testbed) []step {
	w.set("AQUIFER_TAKEOVER_SECONDS", orderedTakeover)
	killed, replaced, lost, joining := w.members[0], w.members[1], w.members[2], w.members[3]
	rest := after(5 * time.Second)
	faults := inOrder(
		inOrder(rest, func(ctx context.Context) error { return rolling(ctx, w) }),
		inOrder(rest, joining.start),
		inOrder(rest, do(func() error { w.kill(killed); return nil }), after(2*time.Second), killed.start),
		inOrder(rest, w.replaceDisk(replaced)),
		inOrder(rest, do(func() error { return w.wipe(lost) })),
	)
	return []step{
		func(ctx context.Context) error { return w.start(ctx, initialNodes) },
		together(w.submitOrdered, faults),
		do(func() error { w.times.settle = defaultTimes().settle; return nil }), // each order key catches up one job at a time
		w.expect(w.finish),
		do(func() error { w.unmet = append(w.unmet, overtakes(w.ledger.snapshot())...); return nil }),
	}
}

// submitOrdered runs a client for each order key, which sends a job only after the previous one is acknowledged. The target rejects
// the first attempt of every tenth job.
func (w *testbed) submitOrdered(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 3*jobsPerOrderKey*orderedInterval)
	var balancing, clients sync.WaitGroup
	defer balancing.Wait()
	defer cancel()
	balancing.Go(func() { w.balancer.run(ctx) })
	for k := range orderKeys {
		begin, user := time.Now().Add(time.Duration(k)*orderedBurst*orderedInterval/orderKeys), fmt.Sprint("user-", k)
		clients.Go(func() {
			for n := range jobsPerOrderKey {
				due := begin.Add(time.Duration(n-n%orderedBurst) * orderedInterval)
				if pause(ctx, time.Until(due)) != nil {
					return
				}
				key := fmt.Sprintf("order-%d%s%d", k, orderSeparator, n)
				if (k+n)%10 == 0 {
					key += busySuffix
				}
				w.ledger.send(key, user, time.Now(), time.Now())
				w.load.submitUntilAcked(ctx, key, user)
			}
		})
	}
	clients.Wait()
	return ctx.Err()
}

// overtakes describes each job that reached the target before the last request of its predecessor. entries are in the order of
// submission.
func overtakes(entries []entry) (faults []string) {
	byTime := func(a, b event) int { return a.At.Compare(b.At) }
	previous := make(map[string]*entry)
	for _, e := range entries {
		orderKey, _, _ := strings.Cut(e.Key, orderSeparator)
		if len(e.Calls) == 0 { // the verdict reports it as lost
			continue
		}
		first := slices.MinFunc(e.Calls, byTime)
		if p := previous[orderKey]; p != nil && first.At.Before(slices.MaxFunc(p.Calls, byTime).At) {
			faults = append(faults, fmt.Sprintf("%s has overtaken %s", describe(&e, nil), describe(p, nil)))
		}
		previous[orderKey] = &e
	}
	return faults
}
