// Package idempotency connects a node to the shared idempotency store, where several nodes keep their idempotency keys and
// results in one Valkey. Package results implements the store. This package runs it, adapts it to the node's other parts,
// and writes the keys again after Valkey has lost data.
package idempotency

import (
	"context"
	"errors"
	"iter"
	"sync"

	"github.com/aquifer-fleet/aquifer/internal/disk/tempfile"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/results"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// Shared is a node's connection to the shared idempotency store.
type Shared struct {
	*results.Region

	local    store.Store
	maxBytes int                // of a body in Valkey
	cancel   context.CancelFunc // nil before Start
	running  sync.WaitGroup
}

// New returns a Shared for the jobs in local. It opens no connection before Start.
func New(c results.Config, local store.Store) (*Shared, error) {
	remote, err := results.New(c)
	if err != nil {
		return nil, err
	}
	return &Shared{Region: remote, local: local, maxBytes: c.MaxBytes}, nil
}

// Start connects to Valkey and starts the background writer, which runs until Stop.
func (s *Shared) Start() {
	ctx, cancel := context.WithCancel(context.Background())
	s.cancel = cancel
	_ = s.Connect(ctx) // the node also serves without Valkey, and logs the commands that fail
	s.running.Go(func() { s.KeepConnected(ctx) })
	s.running.Go(func() { _ = s.Run(ctx) }) // Run logs the writes that fail
}

// Stop flushes the buffered writes while Valkey accepts them, and closes the connections. s must not be used afterwards.
func (s *Shared) Stop() {
	if s.cancel != nil {
		s.cancel()
		s.running.Wait()
	}
	s.Close()
}

// SaveResults writes the results of the given jobs to Valkey and returns their keys. Drain mode calls it before it deletes
// the jobs.
func (s *Shared) SaveResults(ctx context.Context, ids []job.ID) (map[job.ID]string, error) {
	return s.KeepResults(ctx, s.snapshots(ctx, each(ids)))
}

func each(ids []job.ID) iter.Seq2[job.ID, error] {
	return func(yield func(job.ID, error) bool) {
		for _, id := range ids {
			if !yield(id, nil) {
				return
			}
		}
	}
}

// snapshots reads the given jobs from the local store. It skips missing and unreadable jobs.
func (s *Shared) snapshots(ctx context.Context, ids iter.Seq2[job.ID, error]) iter.Seq2[job.Snapshot, error] {
	return func(yield func(job.Snapshot, error) bool) {
		for id, err := range ids {
			var found job.Snapshot
			if err == nil {
				found, err = s.local.Get(ctx, id)
			}
			if r := found.State.Result; err == nil && r.KeptWhole() && s.maxBytes > tempfile.SmallBytes {
				whole := *r
				whole.Body, err = s.local.Payload(ctx, id)
				whole.Truncated = int64(len(whole.Body)) < r.Length
				found.State.Result = &whole
			}
			if errors.Is(err, store.ErrNotFound) || errors.Is(err, store.ErrCorrupt) {
				continue
			}
			if !yield(found, err) {
				return
			}
		}
	}
}

// NewReader returns the reader behind GET /results, which finds a job's result by its idempotency key. With a nil shared,
// the reader uses only the local store.
func NewReader(local store.Jobs, shared *Shared, maxBytes int) results.Reader {
	reader := results.Reader{MaxBytes: maxBytes, Local: func(ctx context.Context, key job.Key) (job.Snapshot, bool, error) {
		holder, err := store.FindKey(ctx, local, key)
		if err != nil {
			return job.Snapshot{}, false, ignoreNotFound(err)
		}
		found, err := local.Get(ctx, holder.ID)
		return found, err == nil, ignoreNotFound(err)
	}}
	if shared != nil {
		reader.Region = shared.Region
	}
	return reader
}

func ignoreNotFound(err error) error {
	if errors.Is(err, store.ErrNotFound) {
		return nil
	}
	return err
}
