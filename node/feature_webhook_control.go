package node

import (
	"github.com/aquifer-fleet/aquifer/node/intake"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/cancellation"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// newWebhookControl returns the part that drops and redelivers webhooks.
func (p *parts) newWebhookControl(in *intake.Intake) *cancellation.Webhooks {
	w := &cancellation.Webhooks{
		Canceller: p.canceller, Queue: p.webhooks, Runner: p.hookRunner, EndBackoff: p.scheduler.RequeueDelivery, Requeue: in.Redeliver,
	}
	w.Rewriter, _ = p.local.(store.Rewriter)
	if p.replicator != nil {
		w.Copies = p.replicator
	}
	return w
}
