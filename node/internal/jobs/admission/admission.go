// Package admission decides whether a node accepts a new job. It applies the rules of package admit to the current state of
// the queues.
package admission

import (
	"fmt"
	"math"
	"math/rand/v2"
	"time"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/intake"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/admit"
	"github.com/aquifer-fleet/aquifer/node/internal/queue"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// Controller implements intake.Admission. It checks the node's resources, the user's pending webhooks and the target's backlog.
type Controller struct {
	// Gate checks memory and disk.
	*admit.Gate
	Jobs, Webhooks *queue.Queue
	// MaxPending caps the unfinished jobs of one target. Zero means no limit.
	MaxPending int
	// MaxPendingWebhooks caps the undelivered webhooks of one user. Zero means no limit.
	MaxPendingWebhooks int
}

// heldShareDivisor bounds the part of the store that the webhooks of receivers that are down may take.
const heldShareDivisor = 4

// AdmitUser may reject a job whose user has too many pending webhooks, but only while other tenants have work on the node.
// The queues count by tenant and not by user. The user's own jobs under another API key, or in a shared queue, therefore
// count as the work of other tenants.
//
// The webhooks that wait for a receiver that is down count only against the jobs for such a receiver.
// Once they take a quarter of the store, such jobs are rejected for the users who have more than an equal share of that
// quarter. Accepted jobs still finish, so their webhooks can exceed it.
func (c *Controller) AdmitUser(r *job.Request) error {
	if c.MaxPendingWebhooks <= 0 || r.WebhookURL == "" {
		return nil
	}
	tenant := job.TenantOfUser(r.UserID)
	pending, others := c.Webhooks.Tenant(tenant)
	if held, bytes := c.Webhooks.Held(tenant); held > 0 {
		if !c.Webhooks.IsDown(r.WebhookURL) {
			pending -= held
		} else if share := c.View().DBMaxBytes / heldShareDivisor; share > 0 && bytes > share {
			return c.Refuse(&fault.Error{
				Kind:   fault.Overloaded,
				Detail: fmt.Sprintf("the receiver of webhook_url is down, and held webhooks take %d bytes of the store, the limit is %d", bytes, share),
				Limit:  &fault.Limit{Reason: fault.WebhookBacklog, Limit: int64(held) * share / bytes, Current: int64(held)},
			})
		}
	}
	if pending <= c.MaxPendingWebhooks {
		return nil
	}
	if !others {
		_, others = c.Jobs.Tenant(job.TenantOf(r))
	}
	return c.Refuse(admit.DecideWebhooks(admit.Deliveries{Limit: c.MaxPendingWebhooks, Pending: pending, Others: others}, rand.Float64()))
}

// AdmitJoined checks the target's backlog for a job that l already counts. It also returns the target's admission pressure.
func (c *Controller) AdmitJoined(l queue.Load) (pressure float64, err error) {
	b := c.backlog(l)
	rejected := admit.DecideQueue(b, rand.Float64())
	if rejected != nil && c.loweredByTarget(l) {
		rejected.RetryAfter = time.Until(l.MaxBacklogUntil) // the job may fit once the lower limit expires
	}
	return b.Pressure(), c.Refuse(rejected)
}

// AdmitParked is AdmitJoined for a job that joins its queue later.
func (c *Controller) AdmitParked(j *job.Job) error {
	reservation, load := c.Jobs.Join(j.Lane(), j.ID)
	reservation.Cancel()
	_, err := c.AdmitJoined(load)
	return err
}

// AdmitDirect reports whether a direct attempt may start. Direct attempts count against the target's backlog limit, because
// all of them fall back to the queue at once if the target fails.
func (c *Controller) AdmitDirect(l queue.Load) bool {
	b := c.backlog(l)
	return b.Budget <= 0 || b.Target <= b.Budget
}

// Room returns how many more jobs a target's backlog limit allows.
func (c *Controller) Room(target string) int {
	if b := c.backlog(c.Jobs.Load(job.Lane{Target: target})); b.Budget > 0 {
		return b.Budget - b.Target
	}
	return math.MaxInt32
}

// loweredByTarget reports whether the target has requested a backlog limit below the configured one.
func (c *Controller) loweredByTarget(l queue.Load) bool {
	requested := l.MaxBacklog.Value
	return l.MaxBacklog.Given() && requested > 0 && (c.MaxPending <= 0 || requested < c.MaxPending)
}

// Pressure returns the admission pressure of the fullest target, rounded to the three decimals that the API shows.
func (c *Controller) Pressure() float64 {
	var highest float64
	c.Jobs.Loads(func(l queue.Load) { highest = max(highest, c.backlog(l).Pressure()) })
	return math.Round(highest*1000) / 1000
}

// Load returns the backlog of a tenant queue and of its target, as reported to clients.
func (c *Controller) Load(tenantQueue job.Lane) intake.Load {
	l := c.Jobs.Load(tenantQueue)
	return intake.Load{
		ActiveQueues: l.ActiveLanes, UpstreamBacklog: l.TargetBacklog, QueueBacklog: l.LaneBacklog, Pressure: c.backlog(l).Pressure(),
	}
}

// backlog pairs a target's backlog with the limit in effect.
func (c *Controller) backlog(l queue.Load) admit.Backlog {
	limit := c.MaxPending
	if l.MaxBacklog.Given() {
		limit = l.MaxBacklog.Value
	}
	return admit.Backlog{Budget: limit, Queue: l.LaneBacklog, Target: l.TargetBacklog - l.BatchBacklog, Active: l.ActiveLanes - l.BatchLanes}
}
