package pool

import (
	"context"
	"net/http"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/backoff"
	"github.com/aquifer-fleet/aquifer/internal/provider/modelapi"
	"github.com/aquifer-fleet/aquifer/node/internal/dispatch"
	"github.com/aquifer-fleet/aquifer/node/internal/queue/placement"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
	"github.com/aquifer-fleet/aquifer/node/job"
)

const (
	// listTimeout limits the fetch of a model list, and how long calls wait for a member's first one.
	listTimeout = 5 * time.Second
	// A list is fetched again after listTTL. The wait after a failure doubles from minListRetry to listTTL.
	minListRetry, listTTL = time.Second, time.Minute
	// noListTTL is the wait if a member has no list, which is usual for an API without models.
	noListTTL = 10 * time.Minute
	// maxListPages limits a list. Anthropic's pages have 20 models.
	maxListPages = 50
	// stillDown is how long after a failed check a member is assumed not to have returned.
	stillDown = 100 * time.Millisecond
)

// discovery is the state of the fetches of a member's model list.
type discovery struct {
	path      string    // where the list was found, or ""
	checkedAt time.Time // when the latest fetch ended
	dueAt     time.Time
	retry     time.Duration
	// waitUntil is when calls stop waiting for the first list.
	waitUntil time.Time
	// unreachable is set if no fetch has reached the member yet.
	unreachable bool
	absent      bool // the latest fetch has shown that the member has no list

	// needsCall is set if a fetch has failed without the path or the credentials of a call. Only calls then cause fetches.
	needsCall bool
	triedCall bool
	call      *sampleCall // for the next fetch
	// private is set if the list was fetched with a client's credentials, so that another client must not see it.
	private bool
	// noNativeListUntil is set if the path of a native list belongs to another kind of API.
	noNativeListUntil time.Time
}

func (d *discovery) pending(now time.Time) bool { return now.Before(d.waitUntil) }

// fetchDue reports whether the member's model list should be fetched now.
func (p *pool) fetchDue(m *member, now time.Time) bool {
	d := &m.discovery
	if !p.servesModels || !m.learnsModels() {
		return false
	}
	refreshDue := !d.needsCall && !now.Before(d.dueAt)
	return d.call != nil || refreshDue
}

// awaitsList reports whether a call must not go to a member yet, because the member might run another model than the call names. A
// member that was never reached gets calls only just after a check has failed, so that they get the error and not a server that is new.
func (p *pool) awaitsList(m *member, call *placement.Call, now time.Time) bool {
	namesModel := call != nil && call.Model != ""
	if !namesModel || len(p.members) == 1 {
		return false
	}
	if call.NamesState() && m.awaitsIdentity(now) {
		return true
	}
	d := &m.discovery
	neverReached := d.unreachable && m.awaitsProbe()
	mayHaveStarted := neverReached && now.Sub(d.checkedAt) > stillDown
	return d.pending(now) || mayHaveStarted
}

// discoverModels starts to fetch the model lists of a route's backends. The short form, urls, is also used for APIs without models,
// so such a route waits for a call that names one. With api: http, it ends the fetches.
func (r *Registry) discoverModels(route *routing.Route) {
	if route.URLs == "" || route.PlainHTTP {
		r.update(route.Pool, func(p *pool, _ time.Time) { p.servesModels = !route.PlainHTTP })
		r.wakeChecks()
	}
}

// learnModels starts the fetches that a call for a model needs. q is the call's request, or nil. The caller holds r.mu.
func (r *Registry) learnModels(p *pool, model string, q *job.Request, now time.Time) {
	if model == "" {
		return
	}
	p.servesModels = true
	for _, m := range p.members {
		if !m.learnsModels() {
			continue
		}
		d := &m.discovery
		first := d.checkedAt.IsZero()
		firstCall := q != nil && m.needsFirstCall()
		if firstCall && d.unreachable { // the member may have started just after the node
			m.probe.dueAt = now
		}
		firstWait := first && d.waitUntil.IsZero()
		if firstCall || firstWait {
			d.waitUntil = now.Add(listTimeout)
			r.wakeChecks()
		}
		refreshDue := d.needsCall && !now.Before(d.dueAt)
		refreshes := q != nil && refreshDue
		if firstCall || refreshes {
			d.call, d.triedCall, d.dueAt = newSampleCall(q.URL, q.Headers), true, now.Add(listTimeout)
			r.wakeChecks()
		}
	}
}

// needsFirstCall reports whether the member lacks a list, and a first fetch with a client's call might get one.
func (m *member) needsFirstCall() bool {
	d := &m.discovery
	if d.triedCall || m.hasList() {
		return false
	}
	neverReached := d.checkedAt.IsZero() || d.unreachable
	return neverReached || d.needsCall
}

// listResult is the outcome of a fetch.
type listResult struct {
	models modelSet // zero if the fetch has failed
	path   string
	// status and down are those of the last request. status is 0 if there was no response.
	status int
	down   bool // the member accepts no connection
}

func (res *listResult) ok() bool { return res.models.names != nil }

// fetchList fetches a member's model list from the first path that has one.
func (r *Registry) fetchList(ctx context.Context, c *check) (res listResult) {
	ctx, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	paths := []string{c.listPath}
	if c.listPath == "" {
		paths = modelapi.ListPaths(c.backend.URL, c.call.pathOrEmpty())
	}
	for _, path := range paths {
		if res = r.fetchPages(ctx, c, path, modelapi.ParseList); res.ok() || !lacksList(res.status) {
			break
		}
	}
	return res
}

// lacksList reports whether a response that is no model list shows that there is none at its path.
func lacksList(status int) bool {
	denied := []int{http.StatusUnauthorized, http.StatusForbidden, http.StatusRequestTimeout, http.StatusTooManyRequests}
	return status != 0 && status < http.StatusInternalServerError && !slices.Contains(denied, status)
}

// pageParser is modelapi.ParseList or modelapi.ParseNativeList.
type pageParser func(body []byte) (models []modelapi.Model, next string, ok bool)

func (r *Registry) fetchPages(ctx context.Context, c *check, path string, parse pageParser) (res listResult) {
	var list []modelapi.Model
	query := ""
	for range maxListPages {
		out, sig := r.send(ctx, c, dispatch.Call{Method: http.MethodGet, URL: path + "?" + query})
		res = listResult{path: path, status: out.Status, down: sig.Unreachable}
		if out.Class != "" {
			res.status = 0
		}
		page, next, ok := parse(out.Body)
		if !ok || res.status != http.StatusOK {
			return res
		}
		list, query = append(list, page...), next
		if next == "" {
			break
		}
	}
	res.models = newModelSet(list, &c.backend)
	return res
}

// applyList records the outcome of a fetch. A member keeps its list if a later fetch fails. The caller holds r.mu.
func (m *member) applyList(res *listResult, c *check, now time.Time) {
	d := &m.discovery
	unavailable := res.status == 0 || res.status >= http.StatusInternalServerError
	neverReached := d.checkedAt.IsZero() || d.unreachable
	d.unreachable = unavailable && neverReached
	failedWithCall := !res.ok() && c.call != nil
	d.absent = failedWithCall && lacksList(res.status)
	d.checkedAt = now
	d.retry = backoff.Next(d.retry, minListRetry, listTTL)
	d.dueAt = now.Add(d.retry)
	switch {
	case res.ok():
		m.models, d.path, d.call = res.models, res.path, nil
		m.identify(res.models.list)
		d.private = c.backend.APIKey == "" && c.call != nil
		d.retry, d.dueAt = 0, now.Add(listTTL)
	case unavailable:
	case c.call == nil:
		d.needsCall, d.dueAt = true, now
	case d.absent:
		d.needsCall, d.path, d.dueAt = true, "", now.Add(noListTTL)
	default:
		d.needsCall = true
	}
	if d.call == nil { // else another fetch follows at once
		d.waitUntil = time.Time{}
	}
}
