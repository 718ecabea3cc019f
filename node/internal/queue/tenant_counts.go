package queue

import (
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/aquifer-fleet/aquifer/node/job"
)

// tenants counts each tenant's unfinished jobs across all targets. A nil *tenants counts nothing.
//
// A tenant is a hash of one user and one API key, so the user ID can only be found in a job. All jobs of a tenant have the same
// user, so reading one is enough. Jobs on disk therefore cost no memory here, and a restart reads one job per tenant.
//
// mu guards all fields. Lock it after a target's lock.
type tenants struct {
	mu         sync.Mutex
	active     map[job.Tenant]tenantCount // tenants with a backlog
	unresolved map[job.Tenant]job.ID      // those whose user is unknown, each with one stored job or the zero ID
	users      map[string]int             // number of tenants with a backlog per known user
}

type tenantCount struct {
	backlog  int
	resolved bool // user is known
	user     string
}

func newTenants() *tenants {
	return &tenants{active: map[job.Tenant]tenantCount{}, unresolved: map[job.Tenant]job.ID{}, users: map[string]int{}}
}

// add adds n to a tenant's backlog.
func (t *tenants) add(tenant job.Tenant, n int) {
	if t == nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	c, known := t.active[tenant]
	if c.backlog += n; c.backlog != 0 {
		if t.active[tenant] = c; !known {
			t.unresolved[tenant] = job.ID{}
		}
		return
	}
	delete(t.active, tenant)
	switch {
	case !c.resolved:
		delete(t.unresolved, tenant)
	case t.users[c.user] == 1:
		delete(t.users, c.user)
	default:
		t.users[c.user]--
	}
}

// recordJob takes the tenant's user ID from held. If held is nil, it remembers the job ID so that the user can be looked up
// later. The job must already be in the store, because a job that is only reserved might never become readable.
func (t *tenants) recordJob(tenant job.Tenant, id job.ID, held *job.Snapshot) {
	if t == nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	switch _, unnamed := t.unresolved[tenant]; {
	case !unnamed:
	case held != nil && tenant != (job.Tenant{}):
		t.resolve(tenant, held.Job.Request.UserID)
	default:
		t.unresolved[tenant] = id
	}
}

// resolve records a tenant's user ID; t.mu must be held. The ID is cloned because it may be a substring of a large request.
func (t *tenants) resolve(tenant job.Tenant, user string) {
	c := t.active[tenant]
	c.resolved, c.user = true, strings.Clone(user)
	t.active[tenant] = c
	t.users[c.user]++
	delete(t.unresolved, tenant)
}

// backlogs returns the backlog of each tenant.
func (t *tenants) backlogs() map[job.Tenant]int {
	t.mu.Lock()
	defer t.mu.Unlock()
	all := make(map[job.Tenant]int, len(t.active))
	for tenant, c := range t.active {
		all[tenant] = c.backlog
	}
	return all
}

// Unnamed returns up to limit tenants that have unfinished jobs and whose user ID is unknown. Each maps to one of its stored
// jobs, or to the zero ID if none is stored yet. The zero Tenant is omitted, because it stands for many users.
//
// Unnamed and the other tenant methods require Config.CountTenants.
func (q *Queue) Unnamed(limit int) map[job.Tenant]job.ID {
	t := q.tenants
	t.mu.Lock()
	defer t.mu.Unlock()
	some := make(map[job.Tenant]job.ID, min(limit, len(t.unresolved)))
	for tenant, id := range t.unresolved {
		if len(some) == limit {
			break
		}
		if tenant != (job.Tenant{}) {
			some[tenant] = id
		}
	}
	return some
}

// Name records a tenant's user ID. The queue keeps it while the tenant has unfinished jobs.
func (q *Queue) Name(tenant job.Tenant, user string) {
	t := q.tenants
	t.mu.Lock()
	defer t.mu.Unlock()
	if _, unnamed := t.unresolved[tenant]; !unnamed {
		return
	}
	t.resolve(tenant, user)
}

// Works reports whether a user has unfinished jobs, among the tenants whose user ID is known. It returns true for every user
// while a shared queue has jobs, because those could belong to anyone.
func (q *Queue) Works(user string) bool {
	t := q.tenants
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.users[user] > 0 || t.active[job.Tenant{}].backlog > 0
}

// Names returns the known IDs of the users that have unfinished jobs.
func (q *Queue) Names() []string {
	t := q.tenants
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Collect(maps.Keys(t.users))
}

// Users returns the number of users with unfinished jobs. Each tenant with an unknown user ID counts as one user, and all
// tenants in shared queues together count as one.
func (q *Queue) Users() int {
	t := q.tenants
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.users) + len(t.unresolved)
}

// Tenant returns a tenant's backlog across all targets, and whether any other tenant has unfinished jobs.
func (q *Queue) Tenant(tenant job.Tenant) (backlog int, others bool) {
	t := q.tenants
	t.mu.Lock()
	defer t.mu.Unlock()
	c, own := t.active[tenant]
	n := len(t.active)
	if own {
		n--
	}
	return c.backlog, n > 0
}
