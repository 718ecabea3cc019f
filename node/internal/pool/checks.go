package pool

import (
	"context"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/internal/network/egress"
	"github.com/aquifer-fleet/aquifer/internal/provider/modelapi"
	"github.com/aquifer-fleet/aquifer/node/internal/dispatch"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// MaxCheckBytes limits the response to a check. OpenRouter's model list has about 1 MB.
const MaxCheckBytes = 16 << 20

// check is a request of the node's own to a static member: the fetch of its model list, or a probe. It holds a copy of what it needs,
// because it runs without the lock.
type check struct {
	pool, target string
	member       *member
	address      string
	backend      routing.Backend
	listPath     string
	call         *sampleCall // may be nil
	answered     bool        // a request of the check has got a response
	// hop sends the request if the member is a region, which adds its own API key.
	hop func(context.Context, egress.Request) (*http.Response, error)
}

func newCheck(pool string, m *member, call *sampleCall) *check {
	return &check{
		pool: pool, target: job.PoolTarget(pool), member: m, address: m.address, backend: m.backend, listPath: m.discovery.path, call: call,
	}
}

// peerChecks returns checks of a few other local backends that are up. The caller holds Registry.mu.
func (p *pool) peerChecks(id string, m *member, now time.Time) (peers []*check) {
	for _, i := range rand.Perm(len(p.members)) {
		if other := p.members[i]; other != m && other.isLocalBackend() && other.up(now) && len(peers) < maxPeers {
			peers = append(peers, newCheck(id, other, nil))
		}
	}
	return peers
}

// sampleCall is what a check borrows from a client's call. It is kept only in memory, and only until the check has succeeded.
type sampleCall struct {
	path    string // relative to the backend's URL
	query   string
	headers []job.Header
}

// newSampleCall keeps a call's path, and those of its headers and parameters that select an account or a version.
func newSampleCall(url string, headers []job.Header) *sampleCall {
	path, query, _ := strings.Cut(url, "?")
	parameters := slices.DeleteFunc(strings.Split(query, "&"), func(parameter string) bool {
		name, _, _ := strings.Cut(parameter, "=")
		return name != "api-version" && name != "key" && !job.Secret(name)
	})
	headers = slices.DeleteFunc(slices.Clone(headers), func(h job.Header) bool {
		switch {
		case routing.SelectsAccount(h.Name), routing.IsKeyPlaces(h):
			return false
		case h.Name == "Idempotency-Key", h.Name == "Sec-Websocket-Key":
			return true
		}
		return !job.Secret(h.Name)
	})
	return &sampleCall{path, strings.Join(parameters, "&"), headers}
}

func (s *sampleCall) pathOrEmpty() string {
	if s == nil {
		return ""
	}
	return s.path
}

// send sends a request of a check. The URL of request is relative to the member's.
func (r *Registry) send(ctx context.Context, c *check, request dispatch.Call) (dispatch.Outcome, pace.Signal) {
	request.URL, request.Address = job.JoinURL(c.address, modelapi.PathUnder(c.address, request.URL)), c.backend.Address
	request.Server = c.backend.Server
	if c.call != nil {
		request.URL, request.Headers = job.JoinURL(request.URL, "?"+c.call.query), c.call.headers
	}
	request.Extra = append(request.Extra, job.Header{Name: "Anthropic-Version", Value: "2023-06-01"}) // Anthropic requires it, and others ignore it
	if request.Method == http.MethodPost {
		request.Extra = append(request.Extra, job.Header{Name: "Content-Type", Value: "application/json"})
	}
	if c.hop != nil {
		request.Exchange = c.hop
	} else {
		authorize(&request, &c.backend)
	}
	out, sig := r.cfg.Send(ctx, request)
	c.answered = c.answered || out.Status != 0
	return out, sig
}

// finish calls apply under the lock, unless the member has left or a reload has changed its account meanwhile.
func (r *Registry) finish(c *check, apply func(m *member, now time.Time)) {
	r.update(c.pool, func(p *pool, now time.Time) {
		m := c.member
		sameAccount := m.address == c.address && m.backend.APIKey == c.backend.APIKey
		if p.find(m.id) != m || !sameAccount {
			return
		}
		before := m.health
		m.answered = m.answered || c.answered
		apply(m, now)
		r.followHealth(c.pool, m, before)
	})
}

// wakeChecks has runChecks look for checks that are due.
func (r *Registry) wakeChecks() { chans.Notify(r.checksDue) }

// runChecks fetches model lists and probes the members that are down, until ctx ends. A member has one check at a time.
func (r *Registry) runChecks(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	for {
		if !chans.Await(ctx, r.checksDue) {
			return
		}
		r.startChecks(ctx, &wg)
	}
}

func (r *Registry) startChecks(ctx context.Context, wg *sync.WaitGroup) {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := time.Now()
	for id, e := range r.pools {
		r.startHealthChecks(ctx, id, &e.pool, wg, now)
		for _, m := range e.members {
			if test := r.checkStall(id, &e.pool, m, now); test != nil { // another check may hang at the same member
				wg.Go(func() { test(ctx) })
			}
			if ping := m.slots.ping; ping != nil {
				m.slots.ping = nil
				c := newCheck(id, m, nil)
				wg.Go(func() { r.pingMember(ctx, c, *ping) })
			}
			if read := r.dueLoadReports(id, m, now); read != nil {
				wg.Go(func() { read(ctx) })
			}
			run := r.dueCheck(id, &e.pool, m, now)
			if run == nil {
				continue
			}
			m.checking = true
			wg.Go(func() {
				run(ctx)
				r.mu.Lock()
				defer r.mu.Unlock()
				m.checking = false
				r.wakeChecks()
			})
		}
	}
}

// dueCheck returns the check that a member needs now, or nil. The caller holds r.mu.
func (r *Registry) dueCheck(id string, p *pool, m *member, now time.Time) func(context.Context) {
	switch {
	case m.checking:
		return nil
	case m.awaitsProbe() && now.Before(m.probe.dueAt):
		return nil
	case m.awaitsProbe():
		pr := newProbe(id, p, m)
		return func(ctx context.Context) { r.runProbe(ctx, pr) }
	case m.suspicion.call != nil && !now.Before(m.suspicion.dueAt):
		return r.confirmation(id, m, now)
	case m.checks.rootSuspect && !now.Before(m.checks.rootDueAt):
		return r.rootCheck(id, p, m, now)
	case p.fetchDue(m, now):
		c := newCheck(id, m, m.discovery.call)
		m.discovery.call = nil
		return func(ctx context.Context) { r.refreshList(ctx, c) }
	}
	return r.dueServerCheck(id, p, m, now)
}

// refreshList fetches a member's model list. A member that turns out to be down is marked unhealthy before any call has failed on it.
func (r *Registry) refreshList(ctx context.Context, c *check) {
	started := time.Now()
	res := r.fetchList(ctx, c)
	if ctx.Err() != nil {
		return
	}
	r.finish(c, func(m *member, now time.Time) {
		m.applyList(&res, c, now)
		loading := res.status == http.StatusServiceUnavailable && m.discovery.unreachable // llama.cpp
		if (res.down || loading) && !m.health.down() {
			m.health.fail(false, started, now)
			r.scheduleProbe(m, failedCall{call: c.call}, now)
		}
	})
}
