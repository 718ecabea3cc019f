package replication

import (
	"context"

	"github.com/aquifer-fleet/aquifer/node/job"
)

// opRefresh stands for the result of refreshOp, and never reaches Valkey.
const opRefresh Op = "refresh"

// refreshOp returns OpPut for an undelivered webhook whose headers or session's host a redelivery may have replaced.
func refreshOp(s job.Snapshot) Op {
	r := &s.Job.Request
	replaceable := len(r.WebhookHeaders) > 0 || r.ToSession() && r.Session().Host != ""
	if replaceable && (s.Webhook.State == job.WebhookPending || s.Webhook.State.Owable()) {
		return OpPut
	}
	return OpSet
}

// refresh is update for jobs whose copies may have missed a Recopy.
func (r *Replicator) refresh(ctx context.Context, ids []job.ID) error {
	return r.exclusively(ctx, func() error { return r.writeCopies(ctx, opRefresh, ids) })
}

// Recopy writes the whole copy of a job whose webhook is redelivered. If Valkey is unreachable, it leaves that to a resync.
func (r *Replicator) Recopy(ctx context.Context, id job.ID) {
	if !r.state().reachable() || r.exclusively(ctx, func() error { return r.writeCopies(ctx, OpPut, []job.ID{id}) }) != nil {
		r.resync.request()
	}
}
