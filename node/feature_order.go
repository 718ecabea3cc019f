package node

import (
	"context"
	"fmt"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/jobs/ordering"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// addOrderKeys enables order keys if the store supports them.
func (n *Node) addOrderKeys(p *parts) error {
	if indexed, ok := p.local.(ordering.Store); ok {
		p.order = ordering.New(ordering.Config{
			Store: indexed, Scheduler: p.scheduler, Draining: n.draining.Load, QueuedTTL: n.cfg.QueuedTTL(), Logger: n.deps.Logger,
			Admit: p.admission.AdmitParked, NodeID: n.cfg.memberID(),
		})
		p.completion.FinishingOrdered = p.order.Finishing
		p.register(feature{name: "order keys", run: p.order.Run})
	}
	return nil
}

func (p *parts) recoverOrderKeys(ctx context.Context) error {
	if p.order == nil {
		return nil
	}
	if err := p.order.Recover(ctx); err != nil {
		return fmt.Errorf("recover order keys: %w", err)
	}
	return nil
}

// isOrdered reports whether a job is in the care of p.order.
func (p *parts) isOrdered(j *job.Job) bool { return j.Request.Ordered() && p.order != nil }

// orderStatus returns the status of a job's order key, which is zero if it has none.
func (p *parts) orderStatus(j *job.Job) (status ordering.Status) {
	if p.isOrdered(j) {
		status, _ = p.order.Status(j.Request.OrderHash())
	}
	return status
}

// mostlyParked reports whether an unfinished job has been parked for most of its wait since the given time.
func (p *parts) mostlyParked(j *job.Job, since time.Time) bool {
	if !p.isOrdered(j) {
		return false
	}
	status := p.orderStatus(j)
	released := time.UnixMilli(status.ReleasedAt)
	return status.Current != j.ID || released.Sub(since) > time.Since(released)
}
