package rebalance

import (
	"bytes"
	"context"
	"encoding/json"
	"net/http"
	"slices"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/aquifer-fleet/aquifer/internal/network/httpjson"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// confirmPath is the route at which an owner says which finished jobs it has. The request is a CBOR list of versions.
const confirmPath = "/internal/cluster/finished"

// version holds what can differ between two copies of a finished job.
type version struct {
	ID         job.ID `cbor:"1,keyasint"`
	EndedAt    int64  `cbor:"2,keyasint"`
	ExpiresAt  int64  `cbor:"3,keyasint"`
	Completed  bool   `cbor:"4,keyasint"`
	SettledAt  int64  `cbor:"5,keyasint"` // of the last delivery of its webhook
	RedrivenAs job.ID `cbor:"6,keyasint"`
	Whole      bool   `cbor:"7,keyasint"` // it has the result that is kept for readers
}

func versionOf(h store.Handed) version {
	return version{
		ID: h.Job.ID, EndedAt: h.State.EndedAt, ExpiresAt: h.State.ExpiresAt, Completed: h.State.Status == job.Completed,
		SettledAt: max(h.Webhook.DeliveredAt, h.Webhook.FailedAt), RedrivenAs: h.State.RedrivenAs,
		Whole: h.Payload != nil && h.State.Result.KeptWhole(),
	}
}

// covers reports whether v has all changes of other. If the job has ended on both nodes, only its success counts.
func (v version) covers(other version) bool {
	if v.EndedAt != other.EndedAt {
		return v.Completed || !other.Completed
	}
	return v.ExpiresAt >= other.ExpiresAt && v.SettledAt >= other.SettledAt && (v.Whole || !other.Whole) &&
		bytes.Compare(v.RedrivenAs[:], other.RedrivenAs[:]) >= 0
}

// merge returns the changes of two copies in one. here must not cover in.
func merge(here, in store.Handed) store.Handed {
	a, b := versionOf(here), versionOf(in)
	j := *in.Job // the webhook's headers belong to its last delivery
	if a.EndedAt == b.EndedAt {
		if a.SettledAt > b.SettledAt {
			j, in.Webhook = *here.Job, here.Webhook
		}
		if a.ExpiresAt > b.ExpiresAt {
			in.State = here.State
		}
		if in.State.RedrivenAs = b.RedrivenAs; bytes.Compare(a.RedrivenAs[:], b.RedrivenAs[:]) > 0 {
			in.State.RedrivenAs = a.RedrivenAs
		}
		if in.Payload == nil {
			in.Payload = here.Payload
		}
	}
	j.Moves = max(here.Job.Moves, in.Job.Moves)
	in.Job = &j
	return in
}

// read returns a job with its whole result, or false unless it is here, finished and readable.
func (f *FinishedMover) read(ctx context.Context, id job.ID) (store.Handed, bool) {
	s, err := f.Store.Get(ctx, id)
	h := store.Handed{Job: s.Job, State: s.State, Webhook: s.Webhook}
	if r := s.State.Result; err == nil && r != nil && r.Truncated {
		if h.Payload, err = f.Store.Payload(ctx, id); store.MovedOn(err) {
			err = nil
		}
	}
	return h, err == nil && h.Finished()
}

func (f *FinishedMover) versionHere(ctx context.Context, id job.ID) (version, bool) {
	if h, ok := f.read(ctx, id); ok {
		return versionOf(h), true
	}
	return version{}, false
}

// confirm splits versions into those that the owner covers, and the rest.
func (t *transfer) confirm(ctx context.Context, versions []version) (confirmed, lacking []version, _ error) {
	var covered []bool
	reply, err := t.post(ctx, t.owner, confirmPath, versions)
	if err == nil {
		err = json.Unmarshal(reply, &covered)
	}
	if err != nil || len(covered) != len(versions) {
		return nil, nil, err
	}
	for i, v := range versions {
		if covered[i] {
			confirmed = append(confirmed, v)
		} else {
			lacking = append(lacking, v)
		}
	}
	return confirmed, lacking, nil
}

func (f *FinishedMover) post(ctx context.Context, member, path string, list any) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, maxAsking)
	defer cancel()
	body, _ := cbor.Marshal(list) // versions and tombstones can be encoded
	return f.Cluster.Post(ctx, member, path, body)
}

// serveConfirm serves confirmPath. It returns for each version whether the sender may delete its copy.
func (f *FinishedMover) serveConfirm(w http.ResponseWriter, r *http.Request) {
	var versions []version
	if err := cbor.NewDecoder(r.Body).Decode(&versions); err != nil {
		httpjson.Error(w, http.StatusBadRequest, "the list of jobs cannot be read: "+err.Error())
		return
	}
	covered := make([]bool, len(versions))
	for i, v := range versions {
		f.keep(v.ID)
		here, ok := f.versionHere(r.Context(), v.ID)
		covered[i] = ok && here.covers(v) || !ok && f.Tombstones.Deleted(v.ID)
	}
	if !f.Enabled() {
		httpjson.Error(w, http.StatusServiceUnavailable, "the node takes no finished jobs at present")
		return
	}
	httpjson.Write(w, http.StatusOK, covered)
}

// Import implements handoff.Importer for the jobs of peers. It replaces a local copy that lacks a change.
// The sender still has the job, so the replacement need not be atomic.
func (f *FinishedMover) Import(ctx context.Context, copies []store.Handed) (int, error) {
	f.copiedAt.Store(time.Now().UnixMilli())
	defer f.arrived.Store(true)
	copies = slices.Clone(copies)
	var stale []job.ID
	for i, h := range copies {
		f.keep(h.Job.ID)
		if h.Job.IsRecord() || !f.Scheduler.TryLock(h.Job.ID) {
			continue
		}
		defer f.Scheduler.Unlock(h.Job.ID) //nolint:revive // until the job is replaced
		if here, ok := f.read(ctx, h.Job.ID); ok && !versionOf(here).covers(versionOf(h)) {
			copies[i] = merge(here, h)
			stale = append(stale, h.Job.ID)
		}
	}
	if len(stale) > 0 {
		defer f.Changed(ctx, stale)
		if err := f.Local.Delete(ctx, stale); err != nil {
			return 0, err
		}
	}
	return f.Importer.Import(ctx, copies)
}
