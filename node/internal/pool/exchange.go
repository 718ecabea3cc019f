package pool

import (
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/provider/modelapi"
	"github.com/aquifer-fleet/aquifer/internal/provider/ratelimit"
	"github.com/aquifer-fleet/aquifer/node/internal/dispatch"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/internal/models/issuers"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// exchange is the request of a route's call to one member. The call's worker owns it.
type exchange struct {
	backend       routing.Backend // a copy, because a reload changes the member's
	account       issuers.Account // likewise
	ollama        bool            // the call names a model, and the member is an Ollama server
	sglang        bool            // the call has a prompt, and the member is an SGLang server
	asksForLoad   bool            // reports on the member's load are due
	bindsContent  bool            // pool.bindsContent
	url           string
	clientHeaders []job.Header
	refused       bool // the member cannot serve the call, but another may
	lacksState    bool // the error says that the member lacks the state that the call names
	misleads      bool // see Misleads
	// endpointServed is set if the response looks like a missing endpoint, which the member has served before.
	endpointServed bool
	// othersLeft is set if the call's retry may go to another member.
	othersLeft bool
	// resendsElsewhere is set if a web request's second send has a better chance at another member.
	resendsElsewhere bool
	stays            bool // the call waits for the member that has rejected it, because that member has its prompt
}

// hasEqual reports whether another of the candidates is as near and as cheap as the lease's member, and may take its call.
func (l *lease) hasEqual(candidates []*member, now time.Time) bool {
	return slices.ContainsFunc(candidates, func(m *member) bool {
		untried := m != l.member && !slices.Contains(l.want.Tried, m.id)
		return untried && isLocal(m) && m.backend.SpillAfter == l.member.backend.SpillAfter && m.up(now)
	})
}

// Prepare adapts a route's call to the member, and has the member observe the response.
func (l *lease) Prepare(c *dispatch.Call) {
	l.url, l.clientHeaders = c.URL, c.Headers
	if l.asksForLoad {
		l.requestLoadReports()
	}
	l.renameModel(c)
	c.Observe, c.HoldErrors, c.Once = l.Observe, true, l.resendsElsewhere
	c.Backend, c.SeeksIDs = l.member.id, !l.want.Call.Plain && modelapi.MayIssueState(pathOf(l.url), l.bindsContent)
	if l.want.Call.NamesState() && l.isMCPWithoutSession() {
		c.Hold = l.rejectsHandle
	}
	if l.crossing != nil {
		l.prepareHop(c)
	} else {
		l.useBackendKey(c)
		l.keepPromptCacheable(c)
		l.refuseSubstitution(c)
		l.broadcastRemoval(c)
	}
}

// Observe learns from the head of a response, and from the IDs in its body. It adds the member's name to the head.
func (l *lease) Observe(resp *http.Response) {
	limits := ratelimit.Quotas(resp.Header, time.Now())
	l.registry.update(l.want.Pool, func(_ *pool, now time.Time) {
		l.member.answered = true
		l.noteAnswer(now)
		l.learn(limits, resp, now)
		l.endpointServed = modelapi.LacksEndpoint(resp.StatusCode) && l.member.endpoint(l.want.Call, now).served
		if resp.StatusCode < http.StatusBadRequest {
			l.member.calls++
			l.accepted(now)
			l.requestCacheReport(now)
			if l.pending != nil {
				l.pending.Responded = true
			}
		}
	})
	name := []string{l.member.id}
	resp.Header[routing.BackendHeader], resp.Header[routing.BackendHeaderAlias] = name, name
	l.addStickyCookie(resp)
	if resp.StatusCode >= http.StatusMultipleChoices {
		return
	}
	if l.want.Call.Model == "" {
		l.watchSession(resp)
	}
	if !l.want.Call.Plain {
		modelapi.WatchState(resp, pathOf(l.url), l.bindsContent, l)
	}
}

// pathOf returns the path and the query of an absolute URL.
func pathOf(url string) string {
	_, rest, _ := strings.Cut(url, "://")
	if at := strings.IndexByte(rest, '/'); at >= 0 {
		return rest[at:]
	}
	return "/"
}

// refusalIn returns why the member cannot serve a route's call. The refusal of a client's own API key is the client's matter.
func (l *lease) refusalIn(out dispatch.Outcome) modelapi.Refusal {
	call := l.want.Call
	complete := out.Class == "" && !out.Truncated
	if complete && l.lacksState && out.Status == http.StatusOK {
		return modelapi.UnknownID
	}
	readableError := complete && out.Status >= http.StatusBadRequest
	if call == nil || !readableError {
		return modelapi.NoRefusal
	}
	if call.Plain {
		return l.refusalOfPlain(&out)
	}
	refusal := modelapi.RefusalOf(out.Status, out.Header, out.Body)
	switch {
	case refusal == modelapi.UnknownModel && call.Model != "":
		return refusal
	case call.NamesState() && l.suggestsUnknownID(refusal, out.Status):
		l.lacksState = refusal == modelapi.UnknownID || modelapi.LacksEndpoint(out.Status)
		return modelapi.UnknownID
	case refusal == modelapi.NoRefusal && l.mayLackEndpoint(out.Status):
		return modelapi.UnknownEndpoint
	}
	return l.refusalOfAccount(refusal, &out)
}

func (l *lease) mayLackEndpoint(status int) bool {
	unproven := l.want.Call.Endpoint != "" && !l.endpointServed
	return unproven && modelapi.LacksEndpoint(status)
}

// suggestsUnknownID reports whether an error states or may mean that the member lacks the state that the call names.
func (l *lease) suggestsUnknownID(refusal modelapi.Refusal, status int) bool {
	suggested := refusal == modelapi.NoRefusal && l.mayLackState(status)
	return refusal == modelapi.UnknownID || suggested
}

// refusalOfAccount classifies an error that is not about the call's model, state or endpoint.
func (l *lease) refusalOfAccount(refusal modelapi.Refusal, out *dispatch.Outcome) modelapi.Refusal {
	backendKey := l.backend.APIKey != ""
	mayCompare := l.want.Call.Comparable() && l.crossing == nil
	overLimit := refusal == modelapi.OverLimit || out.Status == http.StatusPaymentRequired
	switch {
	case backendKey && mayCompare && overLimit:
		return modelapi.OverLimit // the credit may suffice for a smaller call
	case refusal == modelapi.BadKey || refusal == modelapi.NoCredit:
		if backendKey {
			return refusal
		}
	case mayCompare && modelapi.MayDiffer(out.Status, out.Header, out.Body, backendKey):
		return modelapi.Unexplained
	}
	return modelapi.NoRefusal
}

// conclude records what the outcome of a route's call says about the member. The caller holds Registry.mu.
func (l *lease) conclude(refusal modelapi.Refusal, out dispatch.Outcome, now time.Time) {
	p, m, call := l.pool, l.member, l.want.Call
	m.stopped = out.Class == job.ConnectRefused
	inSession := call.Plain && call.NamesState()
	if m.stopped && inSession { // the others are asked again; see lostSessions
		p.issuers.EndSearch(call.Object, false)
	}
	l.othersLeft = slices.ContainsFunc(p.candidates(call, now), func(other *member) bool {
		return other != m && !slices.Contains(l.want.Tried, other.id)
	})
	switch refusal {
	case modelapi.NoRefusal:
		if out.Status != 0 && out.Status < http.StatusMultipleChoices {
			l.served(now)
		}
		l.refused = l.leavesAfter503(out, now)
		return
	case modelapi.Unexplained, modelapi.OverLimit:
		l.refused = l.compare(refusal, &out, now)
		return
	case modelapi.UnknownModel:
		m.quotas.use(call, now).refusedUntil = now.Add(refusalTTL)
	case modelapi.UnknownEndpoint:
		m.setEndpoint(call, endpoint{refusedUntil: now.Add(refusalTTL)}, now)
	case modelapi.UnknownID:
		l.refused = l.searchOn(l.lacksState, now)
		return
	case modelapi.BadKey, modelapi.NoCredit:
		if l.backend.APIKey == m.backend.APIKey { // else a reload has replaced the key meanwhile
			m.health.refuse(refusal, now)
		}
	}
	l.refused = p.anotherMayServe(l, refusal, now)
}

// served records that the member has the model, the endpoint and the object of a call.
func (l *lease) served(now time.Time) {
	call := l.want.Call
	q := l.member.quotas.use(call, now)
	q.served, q.refusedUntil = true, time.Time{}
	if l.ollama && call.Prompt == nil { // such as a pull
		l.registry.modelsChanged(l.member, now)
	}
	if call.Endpoint != "" {
		l.member.setEndpoint(call, endpoint{served: true}, now)
	}
	if call.Object != 0 {
		l.pool.issuers.Found(call.Object, l.account)
	}
}

// anotherMayServe reports whether a member is left that has not given a call the refusal that the member of l has.
func (p *pool) anotherMayServe(l *lease, refusal modelapi.Refusal, now time.Time) bool {
	call := l.want.Call
	return slices.ContainsFunc(p.candidates(call, now), func(m *member) bool {
		if m == l.member {
			return false
		}
		switch refusal {
		case modelapi.UnknownModel:
			return !m.refusesModel(call, now)
		case modelapi.UnknownEndpoint:
			return !m.refusesEndpoint(call, now)
		default:
			return m.health.refusal == modelapi.NoRefusal || m.health.cooldownLeft(now) == 0
		}
	})
}

// Refused reports whether the member cannot serve the call although another may.
func (l *lease) Refused() bool { return l.refused }

// Stays reports whether the call should return to the queue, and not try another member at once.
func (l *lease) Stays() bool { return l.stays }

// RetryAfter drops a member's Retry-After if the call may move to another member. The queue then starts its retry at whichever
// has room first.
func (l *lease) RetryAfter(stated pace.RetryAfter) pace.RetryAfter {
	hasOthers := l.othersLeft || len(l.want.Tried) > 0
	if !l.stays && hasOthers {
		return pace.RetryAfter{}
	}
	return stated
}
