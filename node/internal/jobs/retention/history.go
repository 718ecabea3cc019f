package retention

import (
	"bytes"
	"cmp"
	"context"
	"log/slog"
	"sync/atomic"
	"time"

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
// jobs first, and then the oldest failed ones. A job whose webhook has failed or was rejected counts as failed.
//
// Calls of Trim must not overlap. A nil History is empty.
type History struct {
	Store store.Indexer
	// MinAge is the shortest minimum retention. A count reads no digests of younger jobs.
	MinAge       time.Duration
	MaxCompleted int
	Logger       *slog.Logger

	jobs, bytes atomic.Int64
	counted     time.Time // when the latest count began
	took        time.Duration
}

// Jobs returns the number of jobs in the history at the latest count.
func (h *History) Jobs() int64 {
	if h == nil {
		return 0
	}
	return h.jobs.Load()
}

// Bytes estimates the disk space of those jobs.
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
	if t.jobs++; !isFailed(d) {
		t.completed++
	}
	t.bytes += d.Bytes
}

func isFailed(d store.Digest) bool { return d.Status == job.Failed || d.Webhook.Owable() }

// Trim deletes jobs until the history takes at most half of the store's limit, and has given up the bytes that the store
// lacks. It reports whether it has freed disk space.
func (h *History) Trim(ctx context.Context, limit, lacking int64) (freed bool, _ error) {
	began := time.Now()
	if h == nil || !h.isDue(lacking > 0) {
		return false, nil
	}
	var all tally
	if err := h.each(ctx, func(d store.Digest) bool { all.add(d); return true }); err != nil {
		return false, err
	}
	h.counted = began
	h.took = time.Since(began)
	ratio, err := h.compression(ctx, all)
	if err != nil {
		return false, err
	}
	publish := func(gone tally) {
		h.jobs.Store(int64(all.jobs - gone.jobs))
		h.bytes.Store(max(int64(float64(all.bytes-gone.bytes)*ratio), 0))
	}
	publish(tally{})
	var excess int64
	if lacking = max(lacking, h.Bytes()-limit/2); lacking > 0 {
		excess = int64(float64(lacking+limit/20) / ratio) // some more, because each compaction has a fixed cost
	}
	var gone tally
	defer func() { publish(gone) }() // until the compaction has ended, the deleted jobs take their space
	if err := h.delete(ctx, &gone, false, all.completed-h.MaxCompleted, excess); err != nil || excess == 0 {
		return false, err
	}
	if err := h.delete(ctx, &gone, true, 0, excess); err != nil || gone.jobs == 0 {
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

// delete deletes the oldest failed or completed jobs, until gone has both the given number and size.
func (h *History) delete(ctx context.Context, gone *tally, failed bool, jobs int, size int64) (err error) {
	wanted := func() bool { return gone.jobs < jobs || gone.bytes < size }
	if !wanted() {
		return nil
	}
	var ids []job.ID
	readErr := h.each(ctx, func(d store.Digest) bool {
		if isFailed(d) == failed {
			gone.add(d)
			ids = append(ids, d.ID)
		}
		if len(ids) == deleteBatch {
			err = h.Store.Delete(ctx, ids)
			ids = ids[:0]
		}
		return err == nil && wanted()
	})
	return cmp.Or(err, readErr, h.Store.Delete(ctx, ids))
}

// each calls visit for the jobs of the history, oldest first, until it returns false.
func (h *History) each(ctx context.Context, visit func(store.Digest) bool) error {
	now := time.Now()
	youngest := now.Add(-h.MinAge)
	for d, err := range h.Store.Digests(ctx) {
		if err != nil || d.ID.Time().After(youngest) {
			return err
		}
		if d.MinExpiry <= now.UnixMilli() && d.Webhook != job.WebhookPending && !visit(d) {
			break
		}
	}
	return nil
}
