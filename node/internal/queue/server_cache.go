package queue

import (
	"context"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/provider/catalog"
	"github.com/aquifer-fleet/aquifer/internal/provider/modelapi"
	"github.com/aquifer-fleet/aquifer/node/internal/models/promptcache"
	"github.com/aquifer-fleet/aquifer/node/internal/queue/placement"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// serverCache follows the prompt cache of a target with an adaptive concurrency limit, which is an inference server. A pool does the
// same for its members.
type serverCache struct {
	scheduler promptcache.Scheduler
	backend   promptcache.Backend
}

// holdTime returns how long a priced job must wait for the cache of its target, or 0.
func (t *target) holdTime(p *Place, now time.Time) time.Duration {
	followsCache := t.cache != nil && t.settings.Adaptive
	unpooledPrompt := p.prompt != nil && p.placement() == nil
	if !followsCache || !unpooledPrompt {
		return 0
	}
	server := [1]promptcache.Candidate{{Backend: &t.cache.backend, Ready: true, Server: true}}
	return t.cache.scheduler.Choose(p.prompt, server[:], now).Hold
}

// cacheUse is the placement.CacheObserver of a permit. The target's lock guards use.
type cacheUse struct {
	target *target
	use    *promptcache.Use
	result promptcache.Result
	run    *run
	// The attempt should ask the server about its cache, or its load.
	asksForCache, asksForLoad bool
}

// useCache records that a job starts. It returns nil unless the target follows the job's prompt.
func (t *target) useCache(r *run, p *Place) *cacheUse {
	if p.prompt == nil || p.placement() != nil {
		return nil
	}
	if t.cache == nil {
		t.cache = new(serverCache)
		_, t.cache.backend.MayBeProvider = catalog.AtHost(job.Lane{Target: t.name}.Host())
	}
	c, now := t.cache, time.Now()
	limit := t.pace.Budget().ServerLimit()
	u := &cacheUse{target: t, run: r, use: c.scheduler.Start(p.prompt, &c.backend, now)}
	u.asksForCache = t.q.cfg.Pools != nil && c.backend.ReportDue(now)
	u.asksForLoad = limit != nil && !c.backend.MayBeProvider && limit.ReportsDue(now)
	return u
}

// askServer starts the reads of the server's cache and load that are due.
func (u *cacheUse) askServer(headers []job.Header) {
	if !u.asksForCache && !u.asksForLoad {
		return
	}
	t, kept := u.target, slices.Clone(headers)
	if u.asksForCache {
		t.q.working.Go(func() { t.readCache(u.run.reads, kept) })
	}
	if u.asksForLoad {
		t.q.working.Go(func() { t.readLoad(u.run.reads, kept) })
	}
	u.asksForCache, u.asksForLoad = false, false
}

// readLoad passes the server's load to its adaptive limit, for as long as the limit needs it.
func (t *target) readLoad(ctx context.Context, headers []job.Header) {
	t.mu.Lock()
	limit := t.pace.Budget().ServerLimit()
	ok := t.q.cfg.Pools != nil && limit != nil && limit.StartReports(time.Now())
	t.mu.Unlock()
	if !ok {
		return
	}
	t.q.cfg.Pools.ReportLoad(ctx, t.name, headers, func(load modelapi.Load) time.Duration {
		t.mu.Lock()
		defer t.mu.Unlock()
		now := time.Now()
		next := limit.Report(load, now)
		t.schedule(now)
		return next
	})
}

// readCache asks the server for the size of its cache.
func (t *target) readCache(ctx context.Context, headers []job.Header) {
	report := t.q.cfg.Pools.ReadCache(ctx, t.name, headers)
	t.mu.Lock()
	defer t.mu.Unlock()
	t.cache.backend.SetReport(report)
}

// FirstToken implements placement.CacheObserver.
func (u *cacheUse) FirstToken() {
	t := u.target
	t.mu.Lock()
	defer t.mu.Unlock()
	now := time.Now()
	t.pace.Budget().RaiseAdaptive(u.use.FirstToken(now))
	t.wakeHolds()
	t.schedule(now)
}

// Ended implements placement.CacheObserver.
func (u *cacheUse) Ended(r promptcache.Result) { u.result = r }

// end does nothing if u is nil. The caller holds the target's lock.
func (u *cacheUse) end(now time.Time) {
	if u != nil {
		u.target.pace.Budget().RaiseAdaptive(u.use.Done(u.result, now))
		u.target.wakeHolds()
	}
}

// ObserveCache returns the observer of the permit's request, or nil unless the target follows its prompt. The queue uses
// the client's API key in headers to ask the server about its cache, because a stored call lacks it.
func (t *Turn) ObserveCache(headers []job.Header) placement.CacheObserver {
	if t.cacheUse == nil {
		return nil
	}
	t.cacheUse.askServer(headers)
	return t.cacheUse
}

// PromptCache describes the prompt cache of a target. followed reports whether the queue uses the prompts of the calls to it. It is
// false for a target that the queue has not seen.
func (q *Queue) PromptCache(name string) (_ promptcache.View, followed bool) {
	if _, pooled := job.PoolOfTarget(name); pooled {
		return promptcache.View{}, true
	}
	t := q.find(name)
	if t == nil {
		return promptcache.View{}, false
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.cache == nil {
		return promptcache.View{}, t.settings.Adaptive
	}
	return t.cache.backend.View(), t.settings.Adaptive
}
