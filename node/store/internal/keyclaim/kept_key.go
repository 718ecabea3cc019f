package keyclaim

import (
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// Keep returns what remains of a job in the history that has its idempotency key and is evicted, or nil if nothing
// does. until is the job's State.KeyUntil.
func Keep(j *job.Job, status job.Status, until int64) *store.KeptKey {
	r := &j.Request
	switch {
	case until <= time.Now().UnixMilli():
		return nil
	case r.Relayed && !r.Call.IsPlain():
		return nil // a model call is repeated for its response, so the repeat would only get an error
	}
	return &store.KeptKey{
		ID: j.ID, Key: r.Key().Hash(), Tenant: r.Key().Tenant(), Until: until, Status: status,
		Payload: r.Payload(), Fingerprint: r.Fingerprint(),
	}
}

// TakesKeptKey reports whether an incoming job takes its idempotency key from the evicted job with the given ID.
func TakesKeptKey(in job.Snapshot, evicted job.ID) bool {
	return !isOlder(in.Job.ID, evicted) || in.KeyHold(time.Now().UnixMilli()) == job.KeyHeld
}
