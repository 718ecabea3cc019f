package queue

import (
	"cmp"
	"math"
	"slices"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/patience"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// tenantQueue holds one tenant's jobs of one priority for one target. The target's lock guards it. It exists while its branch has
// unfinished jobs or its recent dispatches still affect fair queueing.
type tenantQueue struct {
	target  *target
	tenant  job.Tenant
	ownFlow pace.Flow[*tenantQueue] // unused unless the queue is the first of its branch; see flow
	group   *tenantGroup            // nil until the tenant has a second queue
	window  []*Place                // the waiting jobs that are in memory, sorted by order
	high    job.Order               // the highest order that has been in memory
	onDisk  diskCounts              // the entries above high

	promoted *Place             // starts before the older jobs of the window; may be nil
	patience *patience.Estimate // nil until a client has given up

	latestPrice *pace.Price // names the route and the user of the jobs that have no price; may be nil

	backlog int32 // unfinished jobs
	tracked int32 // jobs that have a Place in memory
	held    int32 // jobs in target.holds
	inTree  int32 // jobs in the tree of plain calls
	retries int32 // jobs in the window with Place.retry

	heldForOutage int32 // jobs in target.outage

	// The calls of the whole flow that are exempt from max_concurrent_per_tenant. Only its first queue counts them.
	exemptRunning, exemptWaiting int32

	holdsCalls  bool // a client waits for each job, so the window has no limit
	more        bool // entries above high may exist only on disk
	dirty       bool // an entry was left on disk since the reader cleared this
	refilling   bool // the queue is in target.refills or is being read
	readInvalid bool // the read in progress may have missed an entry and must be repeated
	leaving     bool // see Queue.SetLeaving
	pricing     bool // the queue is in target.unpriced

	// removed records the jobs that left the tenant queue during a store read. It maps each ID to the highest order that the
	// read must skip. It is nil while no read is in progress.
	removed map[job.ID]job.Order
}

// shared reports whether several tenants share this queue.
func (l *tenantQueue) shared() bool { return l.tenant.Name().Owner == 0 }

// countedAs returns the tenant under which Queue.tenants counts the queue's jobs.
func (l *tenantQueue) countedAs() job.Tenant {
	if l.shared() {
		return job.Tenant{}
	}
	return l.tenant
}

func (l *tenantQueue) name() job.Lane { return job.Lane{Target: l.target.name, Tenant: l.tenant} }

func (l *tenantQueue) entry(p *Place) job.Entry {
	return job.Entry{Lane: l.name(), Order: p.order, ID: p.id}
}

// next returns the job that starts first. The window must not be empty.
func (l *tenantQueue) next() *Place { return cmp.Or(l.promoted, l.window[0]) }

// insert adds a job to the window, sorted by order. It searches from the end, where the job nearly always belongs.
func (l *tenantQueue) insert(p *Place) {
	at := len(l.window)
	for at > 0 && l.window[at-1].order > p.order {
		at--
	}
	l.window = slices.Insert(l.window, at, p)
	p.state = waiting
	if p.retry {
		l.retries++
	}
	if p.exempt {
		l.countExempt(0, +1)
	}
}

// remove takes a job out of the window.
func (l *tenantQueue) remove(p *Place) {
	at := slices.Index(l.window, p)
	l.window = slices.Delete(l.window, at, at+1)
	if p.retry {
		l.retries--
	}
	if p.exempt {
		l.countExempt(0, -1)
	}
	if l.promoted == p {
		l.promoted = nil
	}
}

// markRemoved makes a store read in progress skip every entry of the job.
func (l *tenantQueue) markRemoved(id job.ID) {
	if l.removed != nil {
		l.removed[id] = math.MaxUint64
	}
}

// markRequeued lets a store read in progress accept the job again, from the given order on.
func (l *tenantQueue) markRequeued(id job.ID, order job.Order) {
	if _, lost := l.removed[id]; lost {
		l.removed[id] = order - 1
	}
}

// shouldLoad reports whether an entry read from the store belongs in the window: its job is not in memory and was not removed
// during the read.
func (l *tenantQueue) shouldLoad(e job.Entry) bool {
	if l.target.present[e.ID] != nil {
		return false
	}
	until, lost := l.removed[e.ID]
	return !lost || e.Order > until
}
