package keyclaim

import (
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
)

// TakesKeptKey reports whether an incoming job takes its idempotency key from the evicted job with the given ID.
func TakesKeptKey(in job.Snapshot, evicted job.ID) bool {
	return !isOlder(in.Job.ID, evicted) || in.KeyHold(time.Now().UnixMilli()) == job.KeyHeld
}
