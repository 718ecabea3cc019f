package rebalance

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/internal/network/httpjson"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// tombstonesPath is the route at which a node learns of the jobs that clients have deleted.
const tombstonesPath = "/internal/cluster/tombstones"

// A tombstone is a store.Pair. Its key is tombstonePrefix and a job's ID, and its value the job's expiry in Unix ms.
const (
	tombstonePrefix = "deleted/"
	tombstonesEnd   = "deleted0"
	// maxSkew is how far ahead the clock in a job's ID may be.
	maxSkew = time.Minute
)

// Delete implements store.Deleter for clients. It leaves a tombstone for each job that is old enough to have a copy on
// the disk of an absent member.
func (f *FinishedMover) Delete(ctx context.Context, ids []job.ID) error {
	var tombstones []store.Pair
	for _, id := range ids {
		if id.Time().Add(-maxSkew).UnixMilli() > f.copiedAt.Load() {
			continue
		}
		if s, err := f.Store.Get(ctx, id); err == nil && store.NewHanded(s, nil).Finished() {
			expiry := strconv.AppendInt(nil, s.State.ExpiresAt, 10)
			tombstones = append(tombstones, store.Pair{Key: []byte(tombstonePrefix + id.String()), Value: expiry})
		}
	}
	f.mu.Lock()
	f.unsent = append(f.unsent, tombstones...)
	f.mu.Unlock()
	return f.record(ctx, tombstones, ids)
}

// record stores tombstones and deletes jobs. A full disk does not prevent the deletion, which frees space.
func (f *FinishedMover) record(ctx context.Context, tombstones []store.Pair, ids []job.ID) (err error) {
	if len(tombstones) > 0 {
		err = f.Local.WritePairs(ctx, tombstones)
	}
	if err != nil && !errors.Is(err, store.ErrFull) {
		return err
	}
	return f.Local.Delete(ctx, ids)
}

// Deleted reports whether a job has a tombstone.
func (f *FinishedMover) Deleted(ctx context.Context, id job.ID) bool {
	key := tombstonePrefix + id.String()
	found, _ := f.Local.ReadPairs(ctx, []byte(key), []byte(key+"\x00"), 1) // after an error, the job stays
	return len(found) > 0
}

// spreadTombstones sends new tombstones to the peers, and all of them to a peer that may have missed some.
func (f *FinishedMover) spreadTombstones(ctx context.Context) {
	var upToDate []string
	for range ctxtime.Rounds(ctx, tick) {
		f.mu.Lock()
		unsent := f.unsent
		f.unsent = nil
		f.mu.Unlock()
		upToDate = slices.DeleteFunc(f.Cluster.ServingPeers(), func(peer string) bool {
			if slices.Contains(upToDate, peer) {
				return f.sendTombstones(ctx, peer, unsent) != nil
			}
			return f.sendAllTombstones(ctx, peer) != nil
		})
	}
}

func (f *FinishedMover) sendTombstones(ctx context.Context, peer string, tombstones []store.Pair) error {
	for page := range slices.Chunk(tombstones, batchJobs) {
		if _, err := f.post(ctx, peer, tombstonesPath, page); err != nil {
			return err
		}
	}
	return nil
}

// sendAllTombstones also removes those whose jobs have expired everywhere.
func (f *FinishedMover) sendAllTombstones(ctx context.Context, peer string) error {
	for from := []byte(tombstonePrefix); ; {
		page, err := f.Local.ReadPairs(ctx, from, []byte(tombstonesEnd), batchJobs)
		if err != nil || len(page) == 0 {
			return err
		}
		from = append(slices.Clone(page[len(page)-1].Key), 0)
		var expired []store.Pair
		page = slices.DeleteFunc(page, func(p store.Pair) bool {
			expiry, _ := strconv.ParseInt(string(p.Value), 10, 64) // an invalid one has expired
			isOver := expiry < time.Now().UnixMilli()
			if isOver {
				expired = append(expired, store.Pair{Key: p.Key})
			}
			return isOver
		})
		if err := errors.Join(f.record(ctx, expired, nil), f.sendTombstones(ctx, peer, page)); err != nil {
			return err
		}
	}
}

// serveTombstones serves tombstonesPath. The node stores the tombstones too, because a third node may send it the jobs.
func (f *FinishedMover) serveTombstones(w http.ResponseWriter, r *http.Request) {
	var tombstones []store.Pair
	err := cbor.NewDecoder(r.Body).Decode(&tombstones)
	var ids []job.ID
	for _, p := range tombstones {
		text, ok := strings.CutPrefix(string(p.Key), tombstonePrefix)
		id, invalid := job.ParseID(text)
		if !ok || invalid != nil {
			err = errors.New("a key must be " + tombstonePrefix + " and a job ID, got " + strconv.Quote(text))
		} else if _, absent := f.Store.Get(r.Context(), id); absent == nil && !slices.Contains(ids, id) {
			ids = append(ids, id)
		}
	}
	if err != nil {
		httpjson.Error(w, http.StatusBadRequest, "the tombstones cannot be read: "+err.Error())
		return
	}
	defer f.Changed(r.Context(), ids)
	if err := f.record(r.Context(), tombstones, ids); err != nil {
		httpjson.Error(w, http.StatusServiceUnavailable, err.Error())
	}
}
