package main

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// deadRoute points the route at a port that has just been closed.
func (r *batchRun) deadRoute() error {
	ln, err := listen("127.0.0.1:0")
	if err != nil {
		return err
	}
	return errors.Join(r.setRoute("url: %q", "http://"+ln.Addr().String()), ln.Close())
}

// reroute corrects the route's URL, changes it to backends, and changes it back during a restart.
func (r *batchRun) reroute() step {
	m := r.members[0]
	reload := r.aquifer("reload", "--server", "http://"+m.Addr)
	backends := do(func() error { return r.setRoute("backends: [{url: %q, max_concurrent: 8}]", r.model.url) })
	return inOrder(
		inOrder(after(time.Second), do(r.slowRoute), reload, r.continues(20)),
		inOrder(backends, reload, r.continues(100)),
		inOrder(do(m.terminate), do(r.slowRoute), m.start, r.continues(100)),
	)
}

// continues fails unless the provider soon gets more calls.
func (r *batchRun) continues(calls int) step {
	return func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, 20*time.Second)
		defer cancel()
		if err := r.model.awaitPaid(r.model.paid() + calls)(ctx); err != nil {
			return fmt.Errorf("the batch is stuck at %d calls: %w", r.model.paid(), err)
		}
		return nil
	}
}
