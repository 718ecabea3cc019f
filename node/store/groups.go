package store

import (
	"context"
	"iter"
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
)

// Grouper is an optional interface of a Store that indexes jobs by their groups. A node whose store does not implement
// it rejects such jobs. The index changes in the same write as the job, and has every job that the store has.
type Grouper interface {
	Orderer
	Getter
	// Members returns one snapshot of a group's members, in the order of their IDs. It includes those that have expired
	// but are not deleted yet.
	Members(ctx context.Context, group job.GroupHash) ([]GroupMember, error)
	// FollowersOf returns the jobs after a group, finished or not, in the order of their IDs.
	FollowersOf(ctx context.Context, group job.GroupHash) ([]job.ID, error)
	// Followers iterates over the unfinished jobs that have job.Request.After.
	Followers(ctx context.Context) iter.Seq2[job.ID, error]
	// Retain applies job.State.RetainedUntil to ended jobs, even if they have expired. It skips a job that is
	// missing or offered to a peer. The ids must be distinct.
	Retain(ctx context.Context, ids []job.ID, until time.Time) error
}

// GroupMember is a job in the index of groups.
type GroupMember struct {
	// Digest has only ID and Key until the job ends.
	Digest
	Deadline int64 // job.Job.Deadline
}
