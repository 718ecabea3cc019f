package batches

import (
	"context"
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
)

// checkToken cancels the batch once its user has lost the last token.
func (d *driver) checkToken(ctx context.Context) {
	revoked := d.service.Revoked != nil && d.service.Revoked(d.Owner.User, d.CreatedAt)
	if revoked && d.CancellingAt == 0 {
		d.CancellingAt = time.Now().UnixMilli()
		d.noteError("revoked", "the batch was cancelled, because the token of its user was revoked")
		d.service.Logger.WarnContext(ctx, "cancelled the batch of a revoked user", "batch_id", d.id, "user_id", d.Owner.User)
	}
}

// dropCredentials removes what only the sending of lines needs.
func (h *header) dropCredentials() { h.Headers, h.Query = nil, "" }

// withoutCredentials returns the record of a batch as it is kept after the batch has ended.
func (o *object) withoutCredentials() job.Snapshot {
	h, j := o.header, *o.record.Job
	h.dropCredentials()
	j.Request.Body = encode(&h)
	return job.Snapshot{Job: &j, State: o.record.State}
}
