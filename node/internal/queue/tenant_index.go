package queue

import (
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/wire/callclass"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// tenantGroup links the queues that one tenant has at a target. A tenant with a single queue needs none.
//
// The queues of a branch (see job.QueueName) differ only in priority and in whether they hold web requests. They use one flow, that of
// the branch's first queue, and are dropped together.
type tenantGroup struct {
	queues []*tenantQueue // oldest first
	passed passCounts
}

// siblings yields all queues of l's tenant, including l.
func (l *tenantQueue) siblings(yield func(*tenantQueue) bool) {
	if l.group == nil {
		yield(l)
		return
	}
	for _, s := range l.group.queues {
		if !yield(s) {
			return
		}
	}
}

// branch yields the queues that use the same flow as l, including l.
func (l *tenantQueue) branch(yield func(*tenantQueue) bool) {
	for s := range l.siblings {
		if s.sameBranch(l) && !yield(s) {
			return
		}
	}
}

func (l *tenantQueue) sameBranch(other *tenantQueue) bool {
	return l == other || l.tenant.Name().Branch == other.tenant.Name().Branch
}

// flow returns the flow that l uses.
func (l *tenantQueue) flow() *pace.Flow[*tenantQueue] {
	if l.group == nil {
		return &l.ownFlow
	}
	return &l.group.queues[slices.IndexFunc(l.group.queues, l.sameBranch)].ownFlow
}

// flowBacklog returns the number of unfinished jobs in l's branch.
func (l *tenantQueue) flowBacklog() (n int) {
	for s := range l.branch {
		n += int(s.backlog)
	}
	return n
}

// findQueue returns the queue with the given name, or nil.
func (t *target) findQueue(tenant job.Tenant) *tenantQueue {
	if first := t.tenantQueues[tenant.Name().Owner]; first != nil {
		for l := range first.siblings {
			if l.tenant == tenant {
				return l
			}
		}
	}
	return nil
}

// findBranch returns a queue of the branch to which the named queue belongs, or nil.
func (t *target) findBranch(tenant job.Tenant) *tenantQueue {
	name := tenant.Name()
	if first := t.tenantQueues[name.Owner]; first != nil {
		for l := range first.siblings {
			if l.tenant.Name().Branch == name.Branch {
				return l
			}
		}
	}
	return nil
}

// branches yields the first queue of each branch of each tenant.
func (t *target) branches(yield func(*tenantQueue) bool) {
	for _, first := range t.tenantQueues {
		for l := range first.siblings {
			if l.flow().Lane == l && !yield(l) {
				return
			}
		}
	}
}

// flows yields the flow of each branch.
func (t *target) flows(yield func(*pace.Flow[*tenantQueue]) bool) {
	t.branches(func(l *tenantQueue) bool { return yield(l.flow()) })
}

// queueFor returns the queue with the given name, and creates it if needed.
func (t *target) queueFor(tenant job.Tenant) *tenantQueue {
	l := t.findQueue(tenant)
	if l != nil {
		return l
	}
	l = &tenantQueue{target: t, tenant: tenant}
	l.ownFlow.Lane, l.ownFlow.Background = l, tenant.Name().HoldsBatchLines()
	l.ownFlow.Slotless = tenant.Name().Slotless()
	l.holdsCalls = tenant.InMemory() || callclass.ClientWaits(callclass.OfBranch(tenant.Name().Branch))
	l.ownFlow.PlainJobs = tenant.Name().Branch == 0 && !l.holdsCalls && !l.shared() // a shared queue has calls too
	owner := tenant.Name().Owner
	if first := t.tenantQueues[owner]; first != nil {
		l.joinGroup(first)
	} else {
		t.tenantQueues[owner] = l
	}
	if !l.shared() {
		now := time.Now()
		t.pace.Introduce(&l.ownFlow, owner, l.holdsCalls, now)
		l.limitFlow(now)
	}
	return l
}

// joinGroup links a new queue to its tenant's oldest one.
func (l *tenantQueue) joinGroup(first *tenantQueue) {
	if first.group == nil {
		first.group = &tenantGroup{queues: []*tenantQueue{first}}
	}
	l.group, first.group.queues = first.group, append(first.group.queues, l)
	if l.flow().Lane == l {
		l.ownFlow.JoinShare(&first.ownFlow)
	}
}

// prune drops a tenant queue's branch if it is no longer needed. If the whole target is idle, it drops all queues.
func (t *target) prune(l *tenantQueue) {
	if t.isIdle() {
		t.shrink()
		return
	}
	for s := range l.branch {
		hasJobs := s.backlog > 0 || s.tracked > 0
		readsStore := s.refilling || s.pricing
		if hasJobs || readsStore {
			return
		}
	}
	if t.pace.Holds(l.flow()) || t.findQueue(l.tenant) != l {
		return
	}
	owner, g := l.tenant.Name().Owner, l.group
	t.shares.leave(l.flow())
	if g != nil {
		for _, s := range slices.Collect(l.branch) {
			s.group = nil
		}
		g.queues = slices.DeleteFunc(g.queues, l.sameBranch)
	}
	if g == nil || len(g.queues) == 0 {
		delete(t.tenantQueues, owner)
	} else {
		t.tenantQueues[owner] = g.queues[0]
	}
}
