package main

import (
	"fmt"
	"time"
)

// slowCalls is the concurrency of a route on which a batch outlasts a fault.
const slowCalls = 4

// setRoute writes the YAML file of the only node.
func (r *batchRun) setRoute(format string, args ...any) error {
	return r.members[0].WriteConfig(fmt.Sprintf("routes:\n  llm: {batches: local, "+format+"}\n", args...))
}

func (r *batchRun) slowRoute() error {
	return r.setRoute("url: %q, max_concurrent: %d", r.model.url, slowCalls)
}

// sigterm restarts the node. Only lines that race with the signal may start, and none may be repeated.
func (r *batchRun) sigterm() step {
	return r.at(0.05, func(m *member) step {
		return inOrder(do(func() error {
			before, began := r.model.paid(), time.Now()
			err := m.terminate()
			r.outcome.PaidAfter, r.outcome.StopSeconds = r.model.paid()-before, time.Since(began).Round(time.Second/10).Seconds()
			if r.outcome.PaidAfter > slowCalls {
				r.outcome.fault("%d lines started after SIGTERM", r.outcome.PaidAfter)
			}
			return err
		}), m.start)
	})
}
