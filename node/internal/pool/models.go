package pool

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/provider/modelapi"
	"github.com/aquifer-fleet/aquifer/node/internal/dispatch"
	"github.com/aquifer-fleet/aquifer/node/internal/queue/placement"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
)

// refusalTTL is how long a member gets no calls for a model or an endpoint that it has refused, if another member may have it.
const refusalTTL = time.Minute

// modelSet is a member's model list. It does not change once it is built. A member without a list has the zero modelSet.
type modelSet struct {
	list  []modelapi.Model
	names map[string]bool // the IDs and their aliases
	// checksNames is set if the member is known to refuse a model that it does not have.
	checksNames bool
	fingerprint string
}

func newModelSet(list []modelapi.Model, b *routing.Backend) modelSet {
	hosted := b.APIKey != "" || strings.HasPrefix(b.URL, "https:")
	s := modelSet{
		list: list, names: make(map[string]bool, len(list)),
		checksNames: modelapi.ChecksNames(list, hosted), fingerprint: fingerprintOf(list),
	}
	for _, model := range list {
		s.names[model.ID] = true
		for _, alias := range model.Aliases {
			s.names[alias] = true
		}
	}
	return s
}

// learnsModels reports whether the member's models come from its model list.
func (m *member) learnsModels() bool { return m.isLocalBackend() && m.backend.Models == nil }

// isLocalBackend reports whether the member is a configured backend in this region.
func (m *member) isLocalBackend() bool { return m.static && isLocal(m) }

// hasList reports whether the member's models are configured or learned.
func (m *member) hasList() bool { return m.backend.Models != nil || m.models.names != nil }

// lists reports whether a model is among the member's configured or learned ones.
func (m *member) lists(model string) bool {
	if m.backend.Models == nil {
		return m.models.names[model]
	}
	return m.mayServe(model)
}

// modelNames returns the member's models under the route's names, sorted.
func (m *member) modelNames() []string {
	names := slices.Collect(maps.Keys(m.backend.Models))
	if m.learnsModels() {
		for _, model := range m.models.list {
			names = append(names, model.ID)
		}
	}
	slices.Sort(names)
	return names
}

// mayServe reports whether a member's configuration allows a model. Every member may serve a call that names none.
func (m *member) mayServe(model string) bool {
	_, listed := m.backend.Models[model]
	return listed || m.backend.Models == nil || model == ""
}

// withModel returns those of the members that may have the model of a call.
//
// A list may lack an alias, so a model that no member lists is tried at each one that would refuse a wrong name. If
// there is none, the call goes to any, and lease.refuseSubstitution responds.
func withModel(members []*member, call *placement.Call, now time.Time) []*member {
	if call.Model == "" {
		return members
	}
	accepts := func(m *member) bool { return !m.refusesModel(call, now) }
	allowed := filter(members, func(m *member) bool { return m.mayServe(call.Model) })
	if slices.ContainsFunc(allowed, func(m *member) bool { return m.lists(call.Model) }) {
		return filterOrAll(filter(allowed, func(m *member) bool { return m.lists(call.Model) || !m.hasList() }), accepts)
	}
	if fetching := filter(allowed, func(m *member) bool { return m.discovery.pending(now) }); len(fetching) > 0 {
		return fetching
	}
	if !serveSameModels(members) {
		allowed = filterOrAll(allowed, func(m *member) bool { return !m.substitutes(call.Model) })
	}
	return filterOrAll(allowed, accepts)
}

// refusesModel reports whether the member has lately refused the model of a call. That depends on the API key, because an account may
// lack a model.
func (m *member) refusesModel(call *placement.Call, now time.Time) bool {
	q := m.quotas.find(call, now)
	return q != nil && now.Before(q.refusedUntil)
}

// renameModel gives a call the member's own name for its model.
func (l *lease) renameModel(c *dispatch.Call) {
	own := l.backend.Models[l.want.Call.Model]
	if own == "" || own == l.want.Call.Model {
		return
	}
	path := l.calledPath() // the backend's URL may name a deployment itself
	base := strings.TrimSuffix(c.URL, path)
	if c.BodyReader != nil {
		path, c.BodyReader = modelapi.WithModelInFile(path, c.BodyReader, own)
	} else {
		path, c.Body = modelapi.WithModel(path, c.Body, own)
	}
	c.URL = base + path
}

// calledPath returns the path and the query of the call, relative to the backend's URL.
func (l *lease) calledPath() string {
	base, _, _ := strings.Cut(pathOf(l.backend.URL), "?")
	return strings.TrimPrefix(pathOf(l.url), strings.TrimRight(base, "/"))
}
