// Package oldnodes says which jobs must be kept from the nodes of the previous release.
package oldnodes

import "github.com/aquifer-fleet/aquifer/node/job"

// CannotKeep reports whether a job has a field that v0.3.0 does not know, and that the job cannot do without.
func CannotKeep(j *job.Job) bool {
	if j.Request.Ordered() {
		return true
	}
	return len(j.Request.WebhookHeaders) > 0 || j.Request.BatchLine != nil || j.IsRecord()
}
