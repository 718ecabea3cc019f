package fleetjobs

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"time"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/exchange"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

const (
	// DeletePath is where a node asks a peer to delete its copies of finished jobs.
	DeletePath = "/internal/jobs/delete"
	// deleteTimeout limits a deletion at one node.
	deleteTimeout = 10 * time.Second
)

// Deletion is the request and the response at DeletePath.
type Deletion struct {
	IDs   []job.ID     `cbor:"1,keyasint"`
	User  string       `cbor:"2,keyasint"` // unless empty, the jobs of other users count as not found
	Scope fanout.Scope `cbor:"3,keyasint"`
	// AllKeptKeys also frees the user's idempotency keys that have outlasted their jobs. v0.13.0 keeps none.
	AllKeptKeys bool `cbor:"6,keyasint,omitempty"`

	Result  deletionResult `cbor:"4,keyasint"`
	Failure string         `cbor:"5,keyasint"` // the peer's own error
}

// deletionResult is what became of the jobs that a deletion has found. A job with several copies can be in both maps.
type deletionResult struct {
	Deleted map[job.ID]bool   `cbor:"1,keyasint"`
	Kept    map[job.ID]string `cbor:"2,keyasint"` // why
	Skipped []SkippedNode     `cbor:"3,keyasint"`
}

func (d *deletionResult) add(other deletionResult) {
	maps.Copy(d.Deleted, other.Deleted)
	maps.Copy(d.Kept, other.Kept)
	d.Skipped = append(d.Skipped, other.Skipped...)
}

// deleteCopies deletes jobs at all members, and optionally in all regions.
func (s *Service) deleteCopies(ctx context.Context, q Deletion, allRegions bool) (deletionResult, error) {
	q.Scope = fanout.Region
	if allRegions {
		q.Scope = fanout.Fleet
	}
	got, err := s.deleteInScope(ctx, q)
	if err == nil && len(q.IDs) > 0 && len(got.Skipped) == 0 {
		// A job reaches its new node before it leaves the old one, so two passes cannot both miss it.
		var again deletionResult
		again, err = s.deleteInScope(ctx, q)
		got.add(again)
	}
	return got, err
}

func (s *Service) deleteInScope(ctx context.Context, q Deletion) (deletionResult, error) {
	if err := s.checkMembers(q.Scope); err != nil {
		return deletionResult{}, err
	}
	result, err := fanout.Ask(ctx, s.cfg.Peers, fanout.Request[deletionResult]{
		Scope: q.Scope, Timeout: deleteTimeout, Results: true,
		Self: func(ctx context.Context) (deletionResult, error) { return s.deleteLocal(ctx, q) },
		Member: func(ctx context.Context, id string) (deletionResult, error) {
			return deleteAtPeer(ctx, s.cfg.Peers.Members, id, q, fanout.Node)
		},
		Region: func(ctx context.Context, name string) (deletionResult, error) {
			return deleteAtPeer(ctx, s.cfg.Peers.Regions, name, q, fanout.Region)
		},
	})
	sum := result.Self
	for _, got := range result.All()[1:] {
		sum.add(got)
	}
	sum.Skipped = append(sum.Skipped, skippedOf(result.Missing)...)
	return sum, err
}

func deleteAtPeer(
	ctx context.Context, peers exchange.Peers, id string, q Deletion, scope fanout.Scope,
) (deletionResult, error) {
	q.Scope = scope
	got, err := exchange.Send(ctx, peers, id, DeletePath, q)
	if got.Failure != "" {
		err = fmt.Errorf("%w: %s", fanout.ErrRejected, got.Failure)
	}
	return got.Result, err
}

// DeleteForPeer serves a peer's request at DeletePath.
func (s *Service) DeleteForPeer(ctx context.Context, q Deletion) Deletion {
	got, err := s.deleteInScope(ctx, q)
	if err != nil {
		return Deletion{Result: got, Failure: err.Error()}
	}
	return Deletion{Result: got}
}

// deleteLocal deletes this node's copies. It continues after the client has left, so that no job is half deleted.
func (s *Service) deleteLocal(ctx context.Context, q Deletion) (deletionResult, error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), deleteTimeout)
	defer cancel()
	got := deletionResult{map[job.ID]bool{}, map[job.ID]string{}, s.unrestored()}
	keys := make(map[job.ID]job.Key)
	for _, id := range q.IDs {
		snap, err := s.cfg.Jobs.Get(ctx, id)
		switch {
		case errors.Is(err, store.ErrNotFound):
		case err != nil:
			return got, err
		case q.User != "" && q.User != snap.Job.Request.UserID: // it counts as not found
		case whyKept(snap) != "":
			got.Kept[id] = whyKept(snap)
		case s.cfg.Delete == nil:
			return got, fault.New(fault.Invalid, "the store of this node cannot delete jobs")
		default:
			keys[id] = snap.Job.Request.Key()
		}
	}
	freed, err := freeKeptKeys(ctx, s.cfg.KeptKeys, q, func(job.ID) bool { return true })
	for _, id := range freed { // such a job counts as deleted
		got.Deleted[id] = true
	}
	if err != nil || len(keys) == 0 {
		return got, err
	}
	err = s.cfg.Delete(ctx, keys)
	for id := range keys {
		if _, err := s.cfg.Jobs.Get(ctx, id); !errors.Is(err, store.ErrNotFound) {
			got.Kept[id] = "the job has changed during its deletion; repeat the request"
			continue
		}
		got.Deleted[id] = true
	}
	if s.cfg.DeleteAnswers != nil {
		s.cfg.DeleteAnswers(got.Deleted)
	}
	return got, err
}

// whyKept returns why a job cannot be deleted and what the client can do, or "" if it can be deleted.
func whyKept(snap job.Snapshot) string {
	path := "POST " + jobPath(snap.Job.ID, "")
	switch {
	case inBatch(snap.Job):
		return "the job belongs to a batch or its file; delete that with DELETE /batches/{id} or DELETE /files/{id}"
	case !snap.State.Phase().Ended():
		return "the job has not finished; wait for it, or cancel it with " + path + "/cancel"
	case snap.Webhook.Phase() == job.WebhookPending:
		return "the job's webhook is pending; wait for it, or drop it with " + path + "/webhook/cancel"
	}
	return ""
}
