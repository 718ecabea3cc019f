package pool

import (
	"context"
	"net/http"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/backoff"
	"github.com/aquifer-fleet/aquifer/internal/provider/modelapi"
	"github.com/aquifer-fleet/aquifer/node/internal/dispatch"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// serverState says whether a static member is an inference server. Its model list shows that.
type serverState struct {
	identified bool
	ollama     bool
	sglang     bool
	// cacheCall is set while a report on the cache is due. SGLang gives that only with its API key, which may be the client's.
	cacheCall *sampleCall
	loadCall  *sampleCall // likewise for reports on the load
	// neededUntil is set once a call names state. Such calls wait for the list until then.
	neededUntil time.Time
	// A member whose models are configured has its list fetched only for this. askAt is when that is due, unless answered is set.
	askAt    time.Time
	retry    time.Duration
	answered bool
}

// identify records what a model list says about the member. A server of one's own is limited by its concurrency, also if it needs
// an API key.
func (m *member) identify(list []modelapi.Model) {
	m.cache.Exclusive = modelapi.FromLlamaCpp(list)
	m.server.identified, m.server.ollama = modelapi.FromServer(list), modelapi.FromOllama(list)
	m.server.sglang = modelapi.FromSGLang(list)
	m.refusals.Context = modelapi.ContextLength(list)
	m.setSearch()
}

func (m *member) setSearch() {
	unlimitedServer := m.server.identified && m.lacksLimit()
	m.slots.search = m.backend.Adaptive || unlimitedServer
	m.cache.MayBeProvider = m.mayBeProvider()
}

// lacksLimit reports whether only the member's API key keeps it from having an adaptive limit.
func (m *member) lacksLimit() bool {
	return !m.backend.Adaptive && m.backend.MaxConcurrent == 0 && m.backend.SpillAfter == 0
}

// identifyAll has the members with configured models identified, because a server might ignore the state that a call names. The caller
// holds r.mu.
func (r *Registry) identifyAll(p *pool, now time.Time) {
	for _, m := range p.members {
		if s := &m.server; len(p.members) > 1 && m.mayBeServer() {
			if s.neededUntil.IsZero() {
				s.neededUntil, s.askAt = now.Add(listTimeout), now
			}
			r.wakeChecks()
		}
	}
}

// mayBeServer reports whether the member has configured models, and has yet to be identified.
func (m *member) mayBeServer() bool {
	configured := isLocal(m) && m.backend.Models != nil
	return configured && !m.server.answered
}

// awaitsIdentity reports whether a call that names state must not go to the member yet.
func (m *member) awaitsIdentity(now time.Time) bool {
	return !m.server.answered && !m.health.down() && now.Before(m.server.neededUntil)
}

// needsIdentity reports whether it matters if a member is an inference server. A member with spill_after may scale from zero, so the
// watch for stalls does not wake it.
func (p *pool) needsIdentity(m *member) bool {
	models := m.modelNames()
	sharesModel := func(other *member) bool { return other != m && slices.ContainsFunc(models, other.mayServe) }
	awake := m.backend.SpillAfter == 0 || m.calls > 0
	watched := awake && slices.ContainsFunc(p.members, sharesModel)
	neededByCalls := m.cache.HadLongPrompt() || !m.server.neededUntil.IsZero()
	return watched || m.lacksLimit() || neededByCalls
}

// dueServerCheck returns the check that identifies a member or reads the state of its memory, if one is due. The caller holds r.mu.
func (r *Registry) dueServerCheck(id string, p *pool, m *member, now time.Time) func(context.Context) {
	unidentified := !m.learnsModels() && !m.server.answered
	switch s := &m.server; {
	case !m.isLocalBackend() || m.health.down():
	case unidentified && p.needsIdentity(m):
		if now.Before(s.askAt) {
			return nil
		}
		s.retry = backoff.Next(s.retry, minListRetry, listTTL)
		s.askAt = now.Add(s.retry)
		c := newCheck(id, m, nil)
		return func(ctx context.Context) { r.identify(ctx, c) }
	case p.tracksLoads(m) && m.loaded.ReportDue(now):
		c := newCheck(id, m, nil)
		return func(ctx context.Context) { r.readLoadedModels(ctx, c) }
	case s.cacheCall != nil:
		c := newCheck(id, m, s.cacheCall)
		s.cacheCall = nil
		return func(ctx context.Context) {
			report := askServer(ctx, r, c, modelapi.ReadCache)
			r.finish(c, func(m *member, _ time.Time) { m.cache.SetReport(report) })
		}
	}
	return nil
}

func (r *Registry) identify(ctx context.Context, c *check) {
	res := r.fetchList(ctx, c)
	r.finish(c, func(m *member, _ time.Time) {
		m.server.answered = res.status != 0 && res.status < http.StatusInternalServerError
		m.identify(res.models.list)
	})
}

// ReadCache implements placement.Pools.
func (r *Registry) ReadCache(ctx context.Context, url string, headers []job.Header) modelapi.Cache {
	return askServer(ctx, r, &check{address: url, call: newSampleCall("", headers)}, modelapi.ReadCache)
}

// askServer calls read with a function that fetches an inference server's own endpoints.
func askServer[T any](ctx context.Context, r *Registry, of *check, read func(get func(path string) []byte) T) T {
	ctx, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	c := *of
	c.address = modelapi.ServerRoot(c.address)
	return read(func(path string) []byte {
		out, _ := r.send(ctx, &c, dispatch.Call{Method: http.MethodGet, URL: path})
		if out.Status != http.StatusOK {
			return nil
		}
		return out.Body
	})
}
