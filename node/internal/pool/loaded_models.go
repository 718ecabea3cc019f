package pool

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/provider/modelapi"
	"github.com/aquifer-fleet/aquifer/node/internal/models/residency"
	"github.com/aquifer-fleet/aquifer/node/internal/queue/placement"
	"github.com/aquifer-fleet/aquifer/node/internal/worker"
)

// This file connects Ollama servers to package residency, which has the policy.

func isOllama(m *member) bool { return m.server.ollama }

func loadsModel(call *placement.Call) bool {
	return call != nil && call.Prompt != nil && call.Model != ""
}

// ollamaName returns the member's name for a model of the route.
func (m *member) ollamaName(model string) string {
	return modelapi.OllamaName(cmp.Or(m.backend.Models[model], model))
}

// avoidLoads removes the members from o.ready that should not load the call's model. If none is left, the call waits in the queue.
func (p *pool) avoidLoads(want worker.Choice, o *options, now time.Time) {
	call := want.Call
	if !loadsModel(call) || !slices.ContainsFunc(o.ready, isOllama) {
		return
	}
	if want.Tried != nil || call.Attempts > 0 { // the server that has the model may be the one that failed
		return
	}
	has := func(m *member) bool { return m.loaded.Has(m.ollamaName(call.Model)) }
	holders := filter(o.candidates, func(m *member) bool {
		return has(m) && m.up(now) && m.backend.SpillAfter == o.ready[0].backend.SpillAfter
	})
	idlest := slices.MinFunc(filter(o.ready, isOllama), func(a, b *member) int { return residency.Compare(&a.loaded, &b.loaded) })
	waited := now.Sub(call.Arrived)
	// After a start, the server that responds first would otherwise load every model.
	awaitsLists := waited < maxRecheck && slices.ContainsFunc(o.candidates, func(m *member) bool {
		return m.discovery.pending(now) || m.loaded.Unknown() && p.tracksLoads(m)
	})
	ready := filter(o.ready, func(m *member) bool {
		switch {
		case !isOllama(m), has(m):
			return true
		case awaitsLists:
			return false
		case len(holders) == 0:
			return m == idlest
		}
		return !slices.ContainsFunc(holders, func(h *member) bool {
			suffices := h.quotaReturn(call, now) <= maxRecheck
			return suffices && !m.loaded.ShouldRelieve(&h.loaded, h.ollamaName(call.Model), waited, now)
		})
	})
	if len(ready) > 0 {
		o.ready = ready
	} else if left := o.loadPatience(call) - waited; o.mayHold && left > 0 {
		o.ready, o.recheck = nil, min(o.recheck, left)
	}
}

// loadPatience returns how long a call may wait to avoid a load. The wait must make it neither fail nor spill.
func (o *options) loadPatience(call *placement.Call) time.Duration {
	limit := never
	if !call.StartBy.IsZero() {
		limit = call.StartBy.Sub(call.Arrived)
	}
	for _, m := range o.candidates {
		if after := m.backend.SpillAfter; after > o.ready[0].backend.SpillAfter {
			limit = min(limit, after)
		}
	}
	return limit / 2
}

// tracksLoads reports whether the node asks a member for its loaded models. A member with spill_after may scale from zero.
func (p *pool) tracksLoads(m *member) bool {
	return isOllama(m) && m.backend.SpillAfter == 0 && len(filter(p.members, isOllama)) > 1
}

func (r *Registry) readLoadedModels(ctx context.Context, c *check) {
	ctx, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	atRoot := *c
	atRoot.address = modelapi.ServerRoot(c.address)
	if res := r.fetchPages(ctx, &atRoot, "/api/ps", modelapi.ParseNativeList); res.ok() {
		r.finish(c, func(m *member, _ time.Time) { m.loaded.SetReport(modelapi.OllamaSizes(res.models.list)) })
	}
}
