// Package listing holds what the stores share to list jobs.
package listing

import (
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// OnlyEnded reports whether no queued job matches q, so that a store need not read its backlog.
func OnlyEnded(q store.Query) bool {
	return q.Status.Ended() || q.Webhook != "" && q.Webhook != job.WebhookNone
}
