package routing

import "github.com/aquifer-fleet/aquifer/node/job"

// Host returns the name under which an operator pauses or limits the route's target.
func (r *Route) Host() string { return job.Lane{Target: r.Target()}.Host() }

// NameOfPool returns the name of the route that lists a pool's backends, or else pool@ID.
func (t Table) NameOfPool(id string) string {
	if r := t[id]; r != nil && r.Pool == id {
		return id
	}
	return job.PoolHost(id)
}
