package membership

import (
	"context"
	"iter"
	"slices"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/jobs/digests"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// FinishedJobs tracks which of a store's finished jobs other nodes have confirmed. It reads only the jobs that it
// yields. It is safe for concurrent use.
type FinishedJobs struct {
	Store store.Store

	mu     sync.Mutex // guards copied
	copied map[job.ID]bool
}

// Confirm records copies that another node has stored. It is handoff.GiverConfig.Copied.
func (f *FinishedJobs) Confirm(copies []store.Handed) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.copied == nil {
		f.copied = make(map[job.ID]bool)
	}
	for _, h := range copies {
		f.copied[h.Job.ID] = true
	}
}

// Uncopied iterates over the digests of the ended jobs without a confirmed copy.
func (f *FinishedJobs) Uncopied(ctx context.Context) iter.Seq2[store.Digest, error] {
	return func(yield func(store.Digest, error) bool) {
		for d, err := range digests.All(ctx, f.Store) {
			f.mu.Lock()
			copied := f.copied[d.ID]
			f.mu.Unlock()
			if !copied && !yield(d, err) {
				return
			}
		}
	}
}

// Left returns the number of finished jobs without a confirmed copy, and the idempotency keys that ended jobs without
// one may hold.
func (f *FinishedJobs) Left(ctx context.Context) (jobs int, keys []uint64, _ error) {
	now := time.Now().UnixMilli()
	for d, err := range f.Uncopied(ctx) {
		if err != nil {
			return jobs, keys, err
		}
		pending := d.Webhook == job.WebhookPending
		if !pending {
			jobs++
		}
		if d.KeyUntil > now || pending && d.KeyUntil != 0 {
			keys = append(keys, d.Key)
		}
	}
	for k, err := range digests.KeptKeys(ctx, f.Store) { // no handoff copies these
		if err != nil {
			return jobs, keys, err
		}
		keys = append(keys, k.Key.Prefix())
	}
	return jobs, keys, nil
}

// The order in which finished jobs are copied. Within a rank, the newest job goes first.
const (
	rankKey = iota // it may hold its idempotency key
	rankRecent
	rankFailedHistory
	rankHistory
)

func rankOf(d store.Digest, now int64) int {
	switch {
	case d.KeyUntil > now:
		return rankKey
	case d.MinExpiry > now:
		return rankRecent
	case d.KeptAsFailed():
		return rankFailedHistory
	}
	return rankHistory
}

// Next iterates over the finished jobs without a confirmed copy. It is handoff.GiverConfig.Finished. History that holds
// no idempotency key gets half of the time that the other jobs leave, because a stop has other work to do afterwards.
func (f *FinishedJobs) Next(ctx context.Context) iter.Seq2[store.Handed, error] {
	return func(yield func(store.Handed, error) bool) {
		var ranks [rankHistory + 1][]job.ID
		began := time.Now()
		for d, err := range f.Uncopied(ctx) {
			if err != nil {
				yield(store.Handed{}, err)
				return
			}
			rank := rankOf(d, began.UnixMilli())
			ranks[rank] = append(ranks[rank], d.ID)
		}
		end, limited := ctx.Deadline()
		for rank, ids := range ranks {
			for _, id := range slices.Backward(ids) {
				if rank <= rankRecent {
					began = time.Now()
				} else if limited && time.Since(began) > time.Until(end) {
					return
				}
				h, err := f.read(ctx, id)
				if store.MovedOn(err) || err == nil && !h.Finished() {
					continue
				}
				if !yield(h, err) || err != nil {
					return
				}
			}
		}
	}
}

// read returns the copy of a job. It has the Moves of its original, because that stays.
func (f *FinishedJobs) read(ctx context.Context, id job.ID) (store.Handed, error) {
	s, err := f.Store.Get(ctx, id)
	h := store.Handed{Job: s.Job, State: s.State, Webhook: s.Webhook}
	if r := s.State.Result; err == nil && r != nil && r.Truncated && s.Webhook.State.Owable() {
		if h.Payload, err = f.Store.Payload(ctx, id); len(h.Payload) <= len(r.Body) { // only the start is left
			h.Payload = nil
		}
	}
	return h, err
}
