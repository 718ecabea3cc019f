// Package listing holds what the stores share to list jobs.
package listing

import (
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// Filters reports whether q has a condition that a Digest can decide.
func Filters(q store.Query) bool {
	return q.Status != "" || q.Target != "" || q.Webhook != "" || q.Hints != store.Hints{}
}

// OnlyEnded reports whether no queued job matches q, so that a store need not read its backlog.
func OnlyEnded(q store.Query) bool {
	return q.Status.Ended() || (q.Webhook != "" && q.Webhook != job.WebhookNone) ||
		q.Hints.Reason != "" || q.Hints.Redrivable || q.Hints.Unsuccessful
}

// OnlyBacklog reports whether no finished job matches q.
func OnlyBacklog(q store.Query) bool {
	return q.Status == job.Queued || q.Webhook == job.WebhookPending
}

// OnlyUnsuccessful reports whether every ended job that matches q is Digest.Unsuccessful.
func OnlyUnsuccessful(q store.Query) bool {
	return q.Status == job.Failed || q.Webhook.Owable() || q.Hints.MinStatus >= 300 || q.Hints.Unsuccessful
}
