package store

import (
	"context"

	"github.com/aquifer-fleet/aquifer/node/job"
)

// Deleter is an optional interface of a Store that can delete jobs before they expire. A node needs it for batches.
type Deleter interface {
	// Delete deletes finished jobs as Expire does. It skips a job that does not exist, has not ended or has a pending webhook
	// delivery. The ids must be distinct.
	Delete(ctx context.Context, ids []job.ID) error
}
