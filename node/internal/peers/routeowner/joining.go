package routeowner

import "slices"

// A new node leaves the routes to its peers until it knows its share of the limits. If no peer knows its own, as when a whole cluster
// starts, waiting would only close the routes.

func (t *Table) learning() bool { return t.cfg.Learning != nil && t.cfg.Learning() }

func (r *Report) hasShare() bool { return !r.Learning && !r.Unavailable }

// unavailable returns this node's Report.Unavailable.
func (t *Table) unavailable() bool {
	if unavailable := t.cfg.Unavailable(); unavailable || !t.learning() {
		return unavailable
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, r := range t.peers {
		if r.hasShare() {
			return true
		}
	}
	return false
}

// Joining reports whether this node lacks its share while one of the given peers may have its own. Once it has found no such peer, it
// stays false, so that the readiness of nodes that start together does not flap.
func (t *Table) Joining(ids []string) bool {
	if !t.learning() {
		return false
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.joined = t.joined || !slices.ContainsFunc(ids, func(id string) bool { return t.peers[id] == nil || t.peers[id].hasShare() })
	return !t.joined
}
