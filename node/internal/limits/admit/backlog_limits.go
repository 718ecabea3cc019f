package admit

import (
	"fmt"

	"github.com/aquifer-fleet/aquifer/node/fault"
)

// Backlog counts a target's unfinished jobs, including the job that is being admitted.
type Backlog struct {
	Budget int // the target's backlog limit; 0 or less means unlimited
	Queue  int // jobs in the job's tenant queue; equals Target if all tenants share one queue
	Target int // jobs in all of the target's queues
	Active int // the target's queues with unfinished jobs
}

// Pressure returns how close the target is to its backlog limit. It rises linearly from 0 at 70 % of the limit to 1 at the
// limit.
func (b Backlog) Pressure() float64 {
	if b.Budget <= 0 {
		return 0
	}
	free := 0.7 * float64(b.Budget)
	return clamp((float64(b.Target) - free) / (float64(b.Budget) - free))
}

// DecideQueue returns nil if the job may join its tenant queue, and a fault of kind Overloaded otherwise. draw is a random
// number in [0, 1).
//
// A queue's fair share is the backlog limit divided by the number of active queues, and at least one job. A queue within its
// share is admitted until the target reaches 125 % of the limit, so that heavy tenants cannot lock out light ones. A queue
// above its share is admitted only up to the limit, with a probability that falls as the pressure and its excess grow.
//
// A rejection reports the backlog limit and the target's backlog without the job. The caller sets its RetryAfter, which must
// not grow with consecutive rejections.
//
// Concurrent jobs must not all count each other, or all would be rejected when one fits. The caller therefore reserves the job
// and reads the Backlog in one critical section, so that each job counts only earlier ones. A rejected job's reservation is
// cancelled. Until then it may cause an extra rejection, but never an extra admission. Duplicates, recovered jobs and webhook
// deliveries skip this check.
func DecideQueue(b Backlog, draw float64) *fault.Error {
	if b.Budget <= 0 {
		return nil
	}
	over, share := b.Target-b.Budget, b.share()
	switch {
	case over > b.Budget/4, over > 0 && b.Active <= 1:
		return b.rejection(fault.UpstreamQueue, fmt.Sprintf("the target has %d of %d unfinished jobs", b.Target-1, b.Budget))
	case float64(b.Queue) <= share:
		return nil
	case over > 0, draw < b.Pressure()*b.excess(share):
		return b.rejection(fault.QueueFairShare, fmt.Sprintf("this queue has %d unfinished jobs, its fair share is %d; the target has %d of %d",
			b.Queue-1, int(share), b.Target-1, b.Budget))
	}
	return nil
}

// share returns each queue's fair share of the backlog limit. It is at least one job, because no queue could stay within less.
func (b Backlog) share() float64 { return max(float64(b.Budget)/float64(max(b.Active, 1)), 1) }

// excess returns how far the queue is above its fair share, from 0 at the share to 1 at the target's backlog limit.
func (b Backlog) excess(share float64) float64 {
	return clamp((float64(b.Queue) - share) / (float64(b.Budget) - share))
}

func (b Backlog) rejection(reason, detail string) *fault.Error {
	return &fault.Error{
		Kind: fault.Overloaded, Detail: detail,
		Limit: &fault.Limit{Reason: reason, Limit: int64(b.Budget), Current: int64(b.Target - 1)},
	}
}

// Deliveries counts one user's pending webhook deliveries.
type Deliveries struct {
	Limit   int  // backlog above which new jobs are rejected; 0 or less means unlimited
	Pending int  // the user's pending deliveries
	Others  bool // another user has unfinished work here
}

// DecideWebhooks returns nil if the user's webhook backlog allows a new job, and a fault of kind Overloaded otherwise. draw is
// a random number in [0, 1).
//
// The probability of rejection rises from 0 at the limit to 1 at twice the limit. A user is never rejected while no other user
// has work on this node. The caller sets RetryAfter.
func DecideWebhooks(d Deliveries, draw float64) *fault.Error {
	if d.Limit <= 0 || !d.Others {
		return nil
	}
	if draw >= clamp(float64(d.Pending-d.Limit)/float64(d.Limit)) {
		return nil
	}
	return &fault.Error{
		Kind: fault.Overloaded, Detail: fmt.Sprintf("this user has %d undelivered webhooks, the limit is %d", d.Pending, d.Limit),
		Limit: &fault.Limit{Reason: fault.WebhookBacklog, Limit: int64(d.Limit), Current: int64(d.Pending)},
	}
}

func clamp(v float64) float64 { return min(max(v, 0), 1) }
