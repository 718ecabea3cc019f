package membership

import (
	"context"
	"errors"
	"iter"
	"strings"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/node/internal/queue"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// ActiveTenants reports which routing keys have unfinished work on this node. The queues count work by tenant hash, so
// ActiveTenants reads one job of each tenant to find its user ID. The queues cache that ID, and nothing is kept per job.
type ActiveTenants struct {
	Jobs, Webhooks *queue.Queue
	Store          store.Jobs
}

// resolveBatch caps the jobs that one call of resolveUsers reads.
const resolveBatch = 1000

// Busy reports whether a routing key has unfinished work on this node. When in doubt, it returns true.
func (a *ActiveTenants) Busy(key string) bool {
	if name, shared := strings.CutPrefix(key, cluster.SharedKey("")); shared {
		return a.sharedKeyBusy(context.Background(), name)
	}
	for _, q := range []*queue.Queue{a.Jobs, a.Webhooks} {
		if !a.resolveUsers(context.Background(), q) || q.Works(key) {
			return true
		}
	}
	return false
}

// sharedKeyBusy implements Busy for an idempotency key with shared scope. Such a routing key stands for a single job.
func (a *ActiveTenants) sharedKeyBusy(ctx context.Context, name string) bool {
	key := job.Key{Scope: job.ScopeShared, Name: name}
	holder, err := store.FindKey(ctx, a.Store, key)
	var found job.Snapshot
	if err == nil {
		found, err = a.Store.Get(ctx, holder.ID)
	}
	if err != nil {
		return !errors.Is(err, store.ErrNotFound)
	}
	return !found.State.Phase().Ended() || found.Webhook.Phase() == job.WebhookPending
}

// Count returns the number of users with unfinished jobs.
func (a *ActiveTenants) Count() int {
	a.resolveUsers(context.Background(), a.Jobs)
	return a.Jobs.Users()
}

// All iterates over the resolved users that have unfinished jobs or pending webhooks. A user may appear twice.
func (a *ActiveTenants) All() iter.Seq[string] {
	return func(yield func(string) bool) {
		for _, q := range []*queue.Queue{a.Jobs, a.Webhooks} {
			a.resolveUsers(context.Background(), q)
			for _, user := range q.Names() {
				if !yield(user) {
					return
				}
			}
		}
	}
}

// resolveUsers maps the tenant hashes of q to user IDs, and reports whether all were resolved. A tenant stays unresolved if it
// has work but its sample job is missing: the job is not stored yet, or it was removed before the tenant's other jobs.
func (a *ActiveTenants) resolveUsers(ctx context.Context, q *queue.Queue) (all bool) {
	unresolved := q.Unnamed(resolveBatch)
	all = len(unresolved) < resolveBatch
	for tenant, id := range unresolved {
		found, err := a.Store.Get(ctx, id)
		switch {
		case err == nil:
			q.Name(tenant, found.Job.Request.UserID)
		case errors.Is(err, store.ErrNotFound) && !hasWork(q, tenant): // the tenant's last job was just removed
		default:
			all = false
		}
	}
	return all
}

func hasWork(q *queue.Queue, tenant job.Tenant) bool {
	backlog, _ := q.Tenant(tenant)
	return backlog > 0
}
