package store

import (
	"context"

	"github.com/aquifer-fleet/aquifer/node/job"
)

// CredentialRemover is an optional interface of an Indexer. Without it, the jobs of the history keep their credentials.
type CredentialRemover interface {
	// RemoveCredentials calls remove with the request of each job for which job.Snapshot.CredentialsExpired is true,
	// and skips the others. If remove reports a change, the store keeps the new request, and purges the old one from
	// the disk. In either case it sets Digest.Cleaned, until the job changes again. The ids must be distinct.
	RemoveCredentials(ctx context.Context, ids []job.ID, remove func(*job.Request) bool) error
}
