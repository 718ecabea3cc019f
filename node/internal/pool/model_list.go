package pool

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/provider/modelapi"
	"github.com/aquifer-fleet/aquifer/node/internal/queue/placement"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// Models implements routes.Pools. A list that needs a client's credentials is fetched with those of q, because each account has its own.
func (r *Registry) Models(ctx context.Context, q *job.Request) []modelapi.Model {
	known, checks := r.knownModels(q)
	fetched := make([][]modelapi.Model, len(checks))
	var wg sync.WaitGroup
	for i, c := range checks {
		wg.Go(func() {
			res := r.fetchList(ctx, c)
			fetched[i] = res.models.list
			if ctx.Err() == nil && c.hop == nil { // a region's list depends on which of its backends are up
				r.finish(c, func(m *member, now time.Time) { m.applyList(&res, c, now) })
			}
		})
	}
	wg.Wait()
	return distinctModels(append(slices.Concat(fetched...), known...))
}

func distinctModels(all []modelapi.Model) []modelapi.Model {
	slices.SortStableFunc(all, func(a, b modelapi.Model) int { return cmp.Compare(a.ID, b.ID) })
	return slices.CompactFunc(all, func(a, b modelapi.Model) bool { return a.ID == b.ID })
}

// knownModels returns the models that any client of a route may see, and a check for each member that must be asked.
func (r *Registry) knownModels(q *job.Request) (known []modelapi.Model, checks []*check) {
	r.mu.Lock()
	defer r.mu.Unlock()
	e, now := r.pools[q.PoolID], time.Now()
	if e == nil {
		return nil, nil
	}
	for _, m := range e.members {
		d := &m.discovery
		fetchFailed := d.absent || d.unreachable
		hasNone := fetchFailed && now.Before(d.dueAt)
		hasPublicList := m.hasList() && !d.private
		switch {
		case !isLocal(m) && !placement.MayCross(q):
		case !isLocal(m) && m.backend.Models == nil:
			if c := r.regionCheck(m, q); c != nil {
				checks = append(checks, c)
			}
		case !m.learnsModels():
			for name := range m.backend.Models {
				known = append(known, modelapi.Model{ID: name})
			}
		case hasPublicList && e.servesModels: // the pool keeps it up to date
			known = append(known, m.models.list...)
		case !hasNone && !m.awaitsProbe():
			checks = append(checks, newCheck(q.PoolID, m, newSampleCall(q.URL, q.Headers)))
		}
	}
	return known, checks
}

// NativeModels implements routes.Pools. The node does not keep these lists, so it asks each member that is up.
func (r *Registry) NativeModels(ctx context.Context, q *job.Request) []modelapi.Model {
	ctx, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	checks := r.nativeListChecks(q)
	fetched := make([][]modelapi.Model, len(checks))
	var wg sync.WaitGroup
	for i, c := range checks {
		wg.Go(func() {
			res := r.fetchPages(ctx, c, c.call.path, modelapi.ParseNativeList)
			if res.status == http.StatusOK && !res.ok() {
				r.finish(c, func(m *member, now time.Time) { m.discovery.noNativeListUntil = now.Add(noListTTL) })
			}
			fetched[i] = res.models.list
			if c.backend.Models != nil {
				fetched[i] = modelapi.RenameNative(fetched[i], c.backend.Models)
			}
		})
	}
	wg.Wait()
	return distinctModels(slices.Concat(fetched...))
}

func (r *Registry) nativeListChecks(q *job.Request) (checks []*check) {
	r.mu.Lock()
	defer r.mu.Unlock()
	e := r.pools[q.PoolID]
	if e == nil || len(e.members) == 1 {
		return nil
	}
	for _, m := range e.members {
		switch {
		case !m.static, m.awaitsProbe(), time.Now().Before(m.discovery.noNativeListUntil):
		case isLocal(m):
			checks = append(checks, newCheck(q.PoolID, m, newSampleCall(q.URL, q.Headers)))
		case placement.MayCross(q):
			if c := r.regionCheck(m, q); c != nil {
				checks = append(checks, c)
			}
		}
	}
	return checks
}

// ListsModels implements routes.Pools.
func (r *Registry) ListsModels(pool string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	e := r.pools[pool]
	return e != nil && slices.ContainsFunc(e.members, func(m *member) bool { return len(m.models.list) > 0 })
}
