package retention

import (
	"bytes"
	"cmp"
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ratelog"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

const (
	// MaxCompleted is how many completed jobs a node keeps beyond their minimum retention.
	MaxCompleted = 100_000
	// While there is room, a count is followed by a pause of countPauseFactor times its duration, or of minCountPause.
	// Otherwise the factor is pauseFactor.
	countPauseFactor = 500
	minCountPause    = 10 * time.Second
)

// History keeps the jobs that are beyond their minimum retention within their room. It deletes the oldest completed
// jobs first, and then the oldest failed ones. Their idempotency keys stay, and count as a part of the history.
//
// Calls of Trim must not overlap. A nil History is empty.
type History struct {
	Store store.Indexer
	// Keys is Store, or nil if it cannot keep the key of a deleted job.
	Keys store.KeyKeeper
	// MinAge is the shortest minimum retention. A count reads no digests of younger jobs.
	MinAge time.Duration
	// MaxCompleted limits the completed jobs with the tag Self, and those of other nodes separately. Otherwise the jobs
	// of a restarting peer would displace the node's own.
	MaxCompleted int
	Self         job.NodeTag
	Logger       *slog.Logger

	jobs, bytes atomic.Int64
	counted     time.Time // when the latest count began
	took        time.Duration
	keys        int64 // the kept keys, estimated between two counts
	countKeysAt time.Time
	keysLog     ratelog.Limiter
}

// Jobs returns the number of jobs in the history at the latest count.
func (h *History) Jobs() int64 {
	if h == nil {
		return 0
	}
	return h.jobs.Load()
}

// Bytes estimates the disk space of those jobs, and of the kept keys.
func (h *History) Bytes() int64 {
	if h == nil {
		return 0
	}
	return h.bytes.Load()
}

// tally sums up some jobs.
type tally struct {
	jobs, completed int
	bytes           int64 // before compression
	first, last     job.ID
}

func (t *tally) add(d store.Digest) {
	if t.first.IsZero() || bytes.Compare(d.ID[:], t.first[:]) < 0 {
		t.first = d.ID
	}
	if bytes.Compare(d.ID[:], t.last[:]) > 0 {
		t.last = d.ID
	}
	if t.jobs++; !d.KeptAsFailed() {
		t.completed++
	}
	t.bytes += d.Bytes
}

// Trim deletes jobs until the history takes at most half of the store's limit, and has given up the bytes that the store
// lacks. It reports whether it has freed disk space.
func (h *History) Trim(ctx context.Context, limit, lacking int64) (freed bool, _ error) {
	began := time.Now()
	if h == nil || !h.isDue(lacking > 0) {
		return false, nil
	}
	var all tally
	completed := make(map[bool]int) // by isOwn
	err := eachInHistory(ctx, h.Store, h.MinAge, func(d store.Digest) bool {
		if all.add(d); !d.KeptAsFailed() {
			completed[h.isOwn(d)]++
		}
		return true
	})
	if err != nil {
		return false, err
	}
	h.counted = began
	h.took = time.Since(began)
	ratio, err := h.compression(ctx, all)
	if err = cmp.Or(err, h.countKeys(ctx)); err != nil {
		return false, err
	}
	publish := func(gone tally) {
		h.jobs.Store(int64(all.jobs - gone.jobs))
		h.bytes.Store(max(int64(float64(all.bytes-gone.bytes)*ratio), 0) + h.keys*keptKeyBytes)
	}
	publish(tally{})
	var excess int64
	if lacking = max(lacking, h.Bytes()-limit/2); lacking > 0 {
		excess = int64(float64(lacking+limit/20) / ratio) // some more, because each compaction has a fixed cost
	}
	var gone tally
	defer func() { publish(gone) }() // until the compaction has ended, the deleted jobs take their space
	if excess > 0 || max(completed[true], completed[false]) > h.MaxCompleted {
		err = h.delete(ctx, &gone, func(d store.Digest) bool {
			if d.KeptAsFailed() {
				return false
			}
			completed[h.isOwn(d)]--
			return gone.bytes < excess || completed[h.isOwn(d)] >= h.MaxCompleted
		})
	}
	if err == nil && gone.bytes < excess {
		err = h.delete(ctx, &gone, func(store.Digest) bool { return gone.bytes < excess })
	}
	err = cmp.Or(err, h.trimKeys(ctx, limit, max(int64(float64(excess-gone.bytes)*ratio), 0)))
	if err != nil || excess == 0 || gone.jobs == 0 {
		return false, err
	}
	h.Logger.Info("deleted the oldest finished jobs to make room", "completed", gone.completed, "failed", gone.jobs-gone.completed)
	return true, h.Store.Reclaim(ctx, gone.first, gone.last)
}

func (h *History) isDue(short bool) bool {
	if short {
		return h.Jobs() > 0 || time.Since(h.counted) >= pauseFactor*h.took
	}
	return time.Since(h.counted) >= max(minCountPause, countPauseFactor*h.took)
}

// compression estimates which part of their size some jobs take on disk.
func (h *History) compression(ctx context.Context, t tally) (float64, error) {
	const indexBytes = 100 // for each job, in the keys that DiskBytes does not cover
	if t.jobs == 0 {
		return 1, nil
	}
	disk, err := h.Store.DiskBytes(ctx, t.first, t.last)
	if disk < 0 || err != nil {
		return 1, err
	}
	return min(float64(disk+int64(t.jobs)*indexBytes)/float64(t.bytes), 1), nil
}

func (h *History) isOwn(d store.Digest) bool { return d.ID.NodeTag() == h.Self }

// delete deletes the jobs for which wanted returns true, oldest first, and adds each to gone.
func (h *History) delete(ctx context.Context, gone *tally, wanted func(store.Digest) bool) (err error) {
	var ids []job.ID
	readErr := eachInHistory(ctx, h.Store, h.MinAge, func(d store.Digest) bool {
		if wanted(d) {
			gone.add(d)
			ids = append(ids, d.ID)
			if h.Keys != nil && d.KeyUntil > time.Now().UnixMilli() {
				h.keys++
			}
		}
		if len(ids) == deleteBatch {
			err = h.evict(ctx, ids)
			ids = ids[:0]
		}
		return err == nil
	})
	return cmp.Or(err, readErr, h.evict(ctx, ids))
}

// eachInHistory calls visit for the jobs of the history, oldest first, until it returns false.
func eachInHistory(ctx context.Context, s store.Indexer, minAge time.Duration, visit func(store.Digest) bool) error {
	now := time.Now()
	youngest := now.Add(-minAge)
	for d, err := range s.Digests(ctx) {
		if err != nil || d.ID.Time().After(youngest) {
			return err
		}
		if d.MinExpiry <= now.UnixMilli() && d.Webhook != job.WebhookPending && !visit(d) {
			break
		}
	}
	return nil
}
