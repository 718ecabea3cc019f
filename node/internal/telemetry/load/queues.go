package load

import (
	"github.com/aquifer-fleet/aquifer/node/internal/queue"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// Queue is the part of *queue.Queue that a report reads. That type would make this package compile its generic code.
type Queue interface {
	Users() int
	Names() []string
	Tenant(tenant job.Tenant) (backlog int, others bool)
	Loads(see func(queue.Load))
}

// Users returns the number of users with unfinished jobs or pending webhooks. Users does not read the store, so a tenant that was
// recovered from disk may count as a user of its own. See queue.Queue.Users.
func Users(jobs, webhooks Queue) int {
	withWebhooks := webhooks.Users()
	if withWebhooks == 0 {
		return jobs.Users()
	}
	withBoth := 0
	for _, user := range jobs.Names() {
		if pending, _ := webhooks.Tenant(job.TenantOfUser(user)); pending > 0 {
			withBoth++
		}
	}
	return max(jobs.Users()+withWebhooks-withBoth, withWebhooks) // the queues change between the calls
}

// FullestTarget returns the backlog of the target that is closest to its limit. limit applies unless a target has set its own.
func FullestTarget(jobs Queue, limit int) (fullest Usage) {
	jobs.Loads(func(l queue.Load) {
		u := Usage{Used: int64(l.TargetBacklog - l.BatchBacklog), Limit: int64(limit)}
		if l.MaxBacklog.Given() {
			u.Limit = int64(l.MaxBacklog.Value)
		}
		if u.percent() > fullest.percent() {
			fullest = u
		}
	})
	return fullest
}
