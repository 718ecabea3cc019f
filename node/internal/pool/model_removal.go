package pool

import (
	"context"
	"encoding/json/v2"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/network/egress"
	"github.com/aquifer-fleet/aquifer/internal/provider/modelapi"
	"github.com/aquifer-fleet/aquifer/node/internal/dispatch"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
)

// broadcastRemoval sends a call that deletes or unloads a model to every Ollama server, because the route lists their models as one.
// The client gets a failure if a server may still have the model, and 404 only if none had it.
func (l *lease) broadcastRemoval(c *dispatch.Call) {
	if !l.ollama || !modelapi.RemovesModel(c.Method, c.URL, c.Body) {
		return
	}
	targets := l.removalTargets()
	if len(targets) < 2 {
		return
	}
	c.Exchange = func(ctx context.Context, r egress.Request) (*http.Response, error) {
		var result dispatch.Outcome
		var failed []string
		for to, model := range targets {
			request := dispatch.Call{Method: r.Method, URL: to.call.path, Body: modelapi.RemovalBody(model), Timeout: probeTimeout}
			out, _ := l.registry.send(ctx, to, request)
			l.registry.finish(to, l.registry.modelsChanged)
			switch {
			case !slices.Contains([]int{http.StatusOK, http.StatusBadRequest, http.StatusNotFound}, out.Status):
				failed = append(failed, to.backend.Name)
			case result.Status != http.StatusOK:
				result = out
			}
		}
		if failed == nil {
			return jsonResponse(result.Status, result.Body), nil
		}
		body, err := json.Marshal(map[string]string{"error": fmt.Sprintf("the backends %q have failed, and may still have the model", failed)})
		return jsonResponse(http.StatusFailedDependency, body), err // a 5xx would count against the lease's member
	}
}

// mayBeOllama is isOllama, but also true of a server that has yet to send its first model list.
func (m *member) mayBeOllama(now time.Time) bool {
	ownServer := m.isLocalBackend() && m.backend.SpillAfter == 0
	unknown := !m.answered || m.discovery.pending(now)
	return isOllama(m) || ownServer && unknown
}

// removalTargets returns the servers that may have the call's model, with their names for it.
func (l *lease) removalTargets() map[*check]string {
	l.registry.mu.Lock()
	defer l.registry.mu.Unlock()
	model, targets := l.want.Call.Model, make(map[*check]string)
	for _, m := range filter(l.pool.members, func(m *member) bool { return m.mayBeOllama(time.Now()) }) {
		lacksModel := m.hasList() && !m.lists(model) && m.health.down() // one that is up may have pulled it since its list
		if m.mayServe(model) && !lacksModel {
			to := newCheck(l.want.Pool, m, newSampleCall(l.calledPath(), l.clientHeaders))
			if !slices.ContainsFunc(l.clientHeaders, routing.IsKeyPlaces) { // see useBackendKey
				to.backend.APIKey = ""
			}
			targets[to] = m.ollamaName(model)
		}
	}
	return targets
}

// modelsChanged has a member's lists fetched again. The caller holds r.mu.
func (r *Registry) modelsChanged(m *member, now time.Time) {
	m.discovery.dueAt = now
	m.loaded.Invalidate()
	r.wakeChecks()
}
