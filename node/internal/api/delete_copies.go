package api

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"time"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/exchange"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

const (
	// deletePath is where a node asks a peer to delete its copies of finished jobs.
	deletePath = "/internal/jobs/delete"
	// deleteTimeout limits a deletion at one node.
	deleteTimeout = 10 * time.Second
)

// deletion is the request and the response at deletePath.
type deletion struct {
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
	Skipped []skippedNode     `cbor:"3,keyasint"`
}

func (d *deletionResult) add(other deletionResult) {
	maps.Copy(d.Deleted, other.Deleted)
	maps.Copy(d.Kept, other.Kept)
	d.Skipped = append(d.Skipped, other.Skipped...)
}

// deleteCopies deletes jobs at all members, and optionally in all regions.
func (h *handler) deleteCopies(ctx context.Context, q deletion, allRegions bool) (deletionResult, error) {
	if q.Scope = fanout.Region; allRegions {
		q.Scope = fanout.Fleet
	}
	got, err := h.deleteInScope(ctx, q)
	if err == nil && len(q.IDs) > 0 && len(got.Skipped) == 0 {
		// A job reaches its new node before it leaves the old one, so two passes cannot both miss it.
		var again deletionResult
		again, err = h.deleteInScope(ctx, q)
		got.add(again)
	}
	return got, err
}

func (h *handler) deleteInScope(ctx context.Context, q deletion) (deletionResult, error) {
	if h.Cluster != nil && q.Scope != fanout.Node {
		if err := h.Cluster.Ready(); err != nil {
			return deletionResult{}, err
		}
	}
	result, err := fanout.Ask(ctx, h.Peers, fanout.Request[deletionResult]{
		Scope: q.Scope, Timeout: deleteTimeout, Results: true,
		Self: func(ctx context.Context) (deletionResult, error) { return h.deleteLocal(ctx, q) },
		Member: func(ctx context.Context, id string) (deletionResult, error) {
			return deleteAtPeer(ctx, h.Peers.Members, id, q, fanout.Node)
		},
		Region: func(ctx context.Context, name string) (deletionResult, error) {
			return deleteAtPeer(ctx, h.Peers.Regions, name, q, fanout.Region)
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
	ctx context.Context, peers exchange.Peers, id string, q deletion, scope fanout.Scope,
) (deletionResult, error) {
	q.Scope = scope
	got, err := exchange.Send(ctx, peers, id, deletePath, q)
	if got.Failure != "" {
		err = fmt.Errorf("%w: %s", errRejected, got.Failure)
	}
	return got.Result, err
}

// deleteForPeer serves POST deletePath.
func (h *handler) deleteForPeer(w http.ResponseWriter, r *http.Request) {
	exchange.Serve(w, r, func(q deletion) (response deletion, err error) {
		if response.Result, err = h.deleteInScope(r.Context(), q); err != nil {
			response.Failure = err.Error()
		}
		return response, nil
	})
}

// deleteLocal deletes this node's copies. It continues after the client has left, so that no job is half deleted.
func (h *handler) deleteLocal(ctx context.Context, q deletion) (deletionResult, error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), deleteTimeout)
	defer cancel()
	got := deletionResult{map[job.ID]bool{}, map[job.ID]string{}, h.unrestored()}
	keys := make(map[job.ID]job.Key)
	for _, id := range q.IDs {
		switch s, err := h.Jobs.Get(ctx, id); {
		case errors.Is(err, store.ErrNotFound), err == nil && q.User != "" && q.User != s.Job.Request.UserID:
		case err != nil:
			return got, err
		case whyKept(s) != "":
			got.Kept[id] = whyKept(s)
		case h.Delete == nil:
			return got, fault.New(fault.Invalid, "the store of this node cannot delete jobs")
		default:
			keys[id] = s.Job.Request.Key()
		}
	}
	if err := h.freeKeptKeys(ctx, q, got.Deleted); err != nil || len(keys) == 0 {
		return got, err
	}
	err := h.Delete(ctx, keys)
	for id := range keys {
		if _, err := h.Jobs.Get(ctx, id); !errors.Is(err, store.ErrNotFound) {
			got.Kept[id] = "the job has changed during its deletion; repeat the request"
			continue
		}
		got.Deleted[id] = true
	}
	if h.Via != nil {
		h.Via.Answers().Delete(got.Deleted)
	}
	return got, err
}

// whyKept returns why a job cannot be deleted and what the client can do, or "" if it can be deleted.
func whyKept(s job.Snapshot) string {
	switch path := "POST /jobs/" + s.Job.ID.String(); {
	case s.Job.Request.BatchLine != nil || s.Job.IsRecord():
		return "the job belongs to a batch or its file; delete that with DELETE /batches/{id} or DELETE /files/{id}"
	case !s.State.Phase().Ended():
		return "the job has not finished; wait for it, or cancel it with " + path + "/cancel"
	case s.Webhook.Phase() == job.WebhookPending:
		return "the job's webhook is pending; wait for it, or drop it with " + path + "/webhook/cancel"
	}
	return ""
}
