package routing

import (
	"maps"
	"slices"

	"github.com/aquifer-fleet/aquifer/node/job"
)

// Host returns the name under which an operator pauses or limits the route's target.
func (r *Route) Host() string { return job.Lane{Target: r.Target()}.Host() }

// NameOfPool returns the name of the route that lists a pool's backends, or else pool@ID.
func (t Table) NameOfPool(id string) string {
	if r := t[id]; r != nil && r.Pool == id {
		return id
	}
	return job.PoolHost(id)
}

// NamesAt returns the sorted names of the routes to a host.
func (t Table) NamesAt(host string) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(t)), func(name string) bool { return t[name].Host() != host })
}
