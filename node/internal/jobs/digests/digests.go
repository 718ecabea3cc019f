// Package digests lists the ended jobs of any store.
package digests

import (
	"context"
	"iter"
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// All is store.Indexer.Digests. For a store without it, All reads the finished jobs, or yields nothing if the store
// cannot list those either. Such a store keeps no history.
func All(ctx context.Context, s store.Jobs) iter.Seq2[store.Digest, error] {
	return func(yield func(store.Digest, error) bool) {
		switch s := s.(type) {
		case interface {
			Digests(context.Context) iter.Seq2[store.Digest, error]
		}:
			s.Digests(ctx)(yield)
		case interface {
			Finished(context.Context) iter.Seq2[store.Handed, error]
		}:
			for h, err := range s.Finished(ctx) {
				if !yield(of(h), err) {
					return
				}
			}
		}
	}
}

func of(h store.Handed) (d store.Digest) {
	if h.Job == nil {
		return d
	}
	d = store.Digest{ID: h.Job.ID, MinExpiry: h.State.ExpiresAt, ExpiresAt: h.State.ExpiresAt, IsRecord: h.Job.IsRecord()}
	if !h.Job.Request.Attached {
		d.Key = h.Job.Request.Key().Hash().Prefix()
		d.KeyUntil = d.ExpiresAt
	}
	return d
}

// Recent iterates over the IDs of the jobs that have no work left, and are within their minimum retention.
func Recent(ctx context.Context, s store.Jobs) iter.Seq2[job.ID, error] {
	return func(yield func(job.ID, error) bool) {
		now := time.Now().UnixMilli()
		for d, err := range All(ctx, s) {
			if (err != nil || d.MinExpiry > now && d.Webhook != job.WebhookPending) && !yield(d.ID, err) {
				return
			}
		}
	}
}
