//go:build crashpoints || lint

package main

import (
	"maps"
	"net/http"
	"slices"
)

// fastTargets is a configuration whose limits are far above the load.
const fastTargets = `
defaults: {rps: 100000, max_concurrent: 4}
webhooks: {rps: 100000, max_concurrent: 4}
`

// of returns the requests and webhooks recorded for a job.
func (w *world) of(id string) (calls, deliveries []call) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.calls[id]), slices.Clone(w.deliveries[id])
}

// ids returns the IDs of all jobs with a recorded request or webhook.
func (w *world) ids() []string {
	w.mu.Lock()
	defer w.mu.Unlock()
	all := maps.Clone(w.calls)
	maps.Copy(all, w.deliveries)
	return slices.Collect(maps.Keys(all))
}

// setHook makes the servers call meet for each later request.
func (w *world) setHook(meet func(r *http.Request, delivery bool)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.meet = meet
}

// forget drops the records of a job.
func (w *world) forget(id string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.calls, id)
	delete(w.deliveries, id)
}
