package erasure

import (
	"context"

	"github.com/aquifer-fleet/aquifer/node/internal/jobs/operations"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// Stored applies stored deletions at one node. It implements operations.Users.
type Stored struct{ Local *Local }

// Covers implements operations.Users.
func (Stored) Covers(r operations.Request, s job.Snapshot) bool {
	user := User{ID: r.User, Host: r.Host}
	return user.owns(s.Job) && !user.isAtOtherHost(s.Job)
}

// Erase implements operations.Users.
func (s Stored) Erase(ctx context.Context, r operations.Request, before operations.Cutoff) error {
	local := before.Local()
	_, err := s.Local.Erase(ctx, User{ID: r.User, Host: r.Host}, func(id job.ID, createdAt int64) bool {
		if id.IsZero() {
			return createdAt < local
		}
		return before.CoversJob(id, createdAt)
	})
	return err
}
