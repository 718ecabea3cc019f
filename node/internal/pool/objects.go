package pool

import (
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/provider/modelapi"
	"github.com/aquifer-fleet/aquifer/internal/wire/mcpwire"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/models/issuers"
	"github.com/aquifer-fleet/aquifer/node/internal/queue/placement"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// This file connects the members to package issuers, which has the policy.

// unknownIssuer is the job.Call.Issuer of a call that may have to ask each member for its state.
const unknownIssuer = "?"

// Describe implements issuers.Member.
func (m *member) Describe() issuers.Backend {
	return issuers.Backend{
		Account: m.account, Server: m.server.identified, IgnoresIDs: m.server.ollama,
		Remote: !isLocal(m), Down: m.out(), SpillAfter: m.backend.SpillAfter,
	}
}

// issuerOf returns the member that is known to have some state, or nil.
func (p *pool) issuerOf(k issuers.Key) *member {
	account := p.issuers.Issuer(k)
	if at := slices.IndexFunc(p.members, func(m *member) bool { return m.account == account }); at >= 0 {
		return p.members[at]
	}
	return nil
}

// holders returns the members that may have the stored object of a call, or nil unless its issuer is known. Replicas may share a
// database, and API keys an account, so a call tries those members once before it waits for an issuer that is down.
func (p *pool) holders(call *placement.Call, now time.Time) []*member {
	k := call.Object
	if !k.NamesState() || k.Kind() == issuers.Content {
		return nil
	}
	issuer := p.issuerOf(k)
	if issuer == nil {
		return nil
	}
	if !isLocal(issuer) && !call.MayCross {
		return nil
	}
	if issuer.out() {
		untried := filter(withModel(p.reachable(call, now), call, now), func(m *member) bool {
			available := !m.out() && !m.refusesModel(call, now) && !p.issuers.HasRefused(k, m.account)
			return available && m.resembles(issuer) && m.Describe().Ignores(k) == issuer.Describe().Ignores(k)
		})
		if len(untried) > 0 {
			return untried
		}
	}
	ofAccount := filter(p.members, func(m *member) bool { return m.account == issuer.account })
	return filterOrAll(ofAccount, func(m *member) bool { return m.mayServe(call.Model) })
}

// resembles reports whether two members have the same URL, or differ in nothing else. Another kind of server might ignore an ID that
// it does not know.
func (m *member) resembles(other *member) bool {
	a, b := &m.backend, &other.backend
	return a.Location() == b.Location() || a.APIKey == b.APIKey && a.SpillAfter == b.SpillAfter && maps.Equal(a.Models, b.Models)
}

// bindsContent reports whether it matters which member has produced some content. It does not among inference servers.
func (p *pool) bindsContent() bool {
	return len(p.members) > 1 && slices.ContainsFunc(p.members, func(m *member) bool { return isLocal(m) && !m.server.identified })
}

// keysOf returns the keys of the state that a request depends on. They are all Content, one Home, one session, or stored objects.
func keysOf(q *job.Request, content []byte) (keys []issuers.Key) {
	if id := sessionOf(q, content); id != "" {
		return []issuers.Key{issuers.OfSession(id)}
	}
	if q.Call.Plain {
		return nil
	}
	ids, marks := modelapi.NamedState(q.URL, content)
	for _, id := range ids {
		keys = append(keys, issuers.OfID(id))
	}
	for _, mark := range marks {
		keys = append(keys, issuers.OfContent(mark))
	}
	if keys == nil && modelapi.AddressesUploads(q.URL) {
		keys = append(keys, issuers.OfUser(q.UserID))
	}
	return keys
}

// sessionOf returns the MCP session that a request names, or "". A task or a request state counts as a session.
func sessionOf(q *job.Request, content []byte) string {
	if q.Call.Model != "" {
		return ""
	}
	if id, _ := q.Header(mcpwire.SessionHeader); id != "" {
		return id
	}
	if id := mcpwire.SessionInQuery(q.URL); id != "" && mcpwire.KindOf(content) != mcpwire.Other {
		return id
	}
	if version, _ := q.Header(mcpwire.VersionHeader); version != "" {
		return mcpwire.Handle(content)
	}
	return ""
}

// Locate implements routes.Pools.
func (r *Registry) Locate(q *job.Request, content []byte) error {
	keys := keysOf(q, content)
	r.mu.Lock()
	defer r.mu.Unlock()
	e, call, now := r.pools[q.PoolID], q.Call, time.Now()
	if e == nil {
		e = new(entry)
	}
	mayServe := func(m *member) bool {
		reachable := isLocal(m) || placement.MayCross(q)
		allowed := m.mayServe(call.Model) && reachable
		wouldSubstitute := call.Crossed && m.substitutes(call.Model)
		return allowed && !wouldSubstitute
	}
	if len(e.members) > 0 && !slices.ContainsFunc(e.members, mayServe) {
		return fault.New(fault.NotFound, "no backend of route %q lists the model %q; they list %.500s", q.Route, call.Model, e.configuredModels())
	}
	r.learnModels(&e.pool, call.Model, q, now)
	bound := keys != nil && e.bind(q, keys)
	if !bound || call.Model == "" {
		return nil
	}
	r.identifyAll(&e.pool, now)
	checksID := func(m *member) bool { return mayServe(m) && !m.Describe().Ignores(issuers.Key(call.Object)) }
	remoteSearch := call.Crossed && call.Issuer == unknownIssuer
	if remoteSearch && !slices.ContainsFunc(e.members, checksID) { // its own region goes on searching
		return fault.New(fault.NotFound, "no backend of route %q stores the object that the call names", q.Route)
	}
	return nil
}

// bind sets the state and its issuer in the Call of a request, and reports whether it has. Of several keys, the first whose issuer is
// known decides.
func (p *pool) bind(q *job.Request, keys []issuers.Key) bool {
	switch keys[0].Kind() {
	case issuers.Content:
		if !p.bindsContent() {
			return false
		}
	case issuers.Home: // other APIs also have /files, and their replicas share a database
		if !routing.UsesBackendKeys(q) && !slices.ContainsFunc(p.members, (*member).hasList) {
			return false
		}
	}
	for _, k := range keys {
		if issuer := p.issuerOf(k); issuer != nil {
			q.Call.Object, q.Call.Issuer = uint64(k), issuer.id
			return true
		}
	}
	if p.issuers.Issuer(keys[0]) != 0 {
		p.issuers.Forget(keys[0])
	}
	q.Call.Object, q.Call.Issuer = uint64(keys[0]), unknownIssuer
	return true
}

func (p *pool) configuredModels() string {
	all := make(map[string]string)
	for _, m := range p.members {
		maps.Copy(all, m.backend.Models)
	}
	return strings.Join(slices.Sorted(maps.Keys(all)), ", ")
}

// FoundID implements modelapi.StateRecorder.
func (l *lease) FoundID(id string) { l.found(issuers.OfID(id)) }

// FoundContent implements modelapi.StateRecorder.
func (l *lease) FoundContent(mark string) { l.found(issuers.OfContent(mark)) }

// watchSession records the MCP session, task or request state that a successful response issues.
func (l *lease) watchSession(resp *http.Response) {
	if id := resp.Header.Get(mcpwire.SessionHeader); id != "" {
		l.foundSession(id)
		return
	}
	if l.isMCPWithoutSession() {
		mcpwire.WatchHandles(resp, l.foundSession)
	}
	if strings.HasPrefix(resp.Header.Get("Content-Type"), "text/event-stream") {
		mcpwire.WatchEndpoint(resp, l.foundSession)
	}
}

func (l *lease) isMCPWithoutSession() bool {
	has := func(name string) bool {
		return slices.ContainsFunc(l.clientHeaders, func(h job.Header) bool { return h.Name == name })
	}
	return has(mcpwire.VersionHeader) && !has(mcpwire.SessionHeader) && mcpwire.SessionInQuery(l.url) == ""
}

// rejectsHandle is the dispatch.Call.Hold of a call that names an MCP task or request state.
func (l *lease) rejectsHandle(resp *http.Response) bool {
	l.lacksState = mcpwire.RejectsHandle(resp)
	return l.lacksState
}

// foundSession may be called after the lease has ended.
func (l *lease) foundSession(id string) { l.found(issuers.OfSession(id)) }

func (l *lease) found(k issuers.Key) {
	l.registry.update(l.want.Pool, func(p *pool, _ time.Time) { p.issuers.Found(k, l.account) })
}

// mayLackState reports whether an error that does not say so may mean that the member lacks the state of a call. Providers word that
// in many ways, so only the status counts.
func (l *lease) mayLackState(status int) bool {
	if modelapi.LacksEndpoint(status) {
		return true
	}
	modelAPI := l.want.Call.Model != "" || l.backend.APIKey != ""
	rejections := []int{http.StatusBadRequest, http.StatusForbidden, http.StatusUnprocessableEntity}
	return modelAPI && slices.Contains(rejections, status)
}

// searchOn records that the member has refused the state of a call, and reports whether another member should get the call. certain
// is set if the error says that the member lacks the state. The caller holds Registry.mu.
func (l *lease) searchOn(certain bool, now time.Time) bool {
	p, call := l.pool, l.want.Call
	k := call.Object
	if p.issuers.Issuer(k) == l.account {
		if certain {
			p.issuers.Forget(k)
		}
		if !certain || k.Kind() != issuers.Content { // the call has another fault, or its object is deleted
			return false
		}
	}
	p.issuers.Refused(k, l.account, certain)
	untried := func(m *member) bool {
		bothServers := m.server.identified && l.member.server.identified
		alike := k.Kind() == issuers.Content && bothServers
		return !alike && !l.lostSessions(m) && !p.issuers.HasRefused(k, m.account)
	}
	return slices.ContainsFunc(p.candidates(call, now), untried) || p.issuers.EndSearch(k, certain)
}
