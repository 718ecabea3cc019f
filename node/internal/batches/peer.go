package batches

import (
	"context"
	"errors"
	"io"
	"iter"
	"net/http"

	"golang.org/x/sync/errgroup"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/internal/network/httpjson"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// Path is the route at which a node serves the queries of its peers. Both bodies are CBOR.
const Path = "/internal/cluster/batches"

const (
	// maxQueryKeys limits the keys of a query.
	maxQueryKeys = 256
	// replyBytes is the size after which a reply takes no further job. With the largest job, it stays below the 1 MiB that a peer reads.
	replyBytes = 512 << 10
	// maxQueryBytes is far more than the keys of a query need.
	maxQueryBytes = 8 << 20
	// cancelWorkers is how many lines are cancelled at once, so that they share syncs.
	cancelWorkers = 64
)

// query asks a node about its own store. Every query may be repeated.
type query struct {
	// Keys asks for the jobs with these idempotency keys.
	Keys []job.Key `cbor:"1,keyasint,omitempty"`
	// CancelLines first cancels those of the jobs that are waiting.
	CancelLines bool `cbor:"2,keyasint,omitempty"`
	// CancelBatch first cancels the batch with this ID, if the node runs it.
	CancelBatch string `cbor:"3,keyasint,omitempty"`
	// Headers asks for all headers whose records have an ID below Before, or for all if that is zero.
	Headers bool   `cbor:"4,keyasint,omitempty"`
	Before  job.ID `cbor:"5,keyasint,omitzero"`
	// CleanUp announces a new tombstone.
	CleanUp bool `cbor:"6,keyasint,omitempty"`
	// WithdrawLines first discards those of the jobs that are waiting.
	WithdrawLines bool `cbor:"10,keyasint,omitempty"`
}

// reply is the response to a query.
type reply struct {
	// Jobs has one entry for each of the first keys, which is nil if the node lacks the job. For Headers, it has the next page, which
	// is empty after the last one.
	Jobs []*store.Handed `cbor:"1,keyasint"`

	bytes int
}

// add appends a job, without the request of a line. It reports whether the reply has room for more.
func (r *reply) add(s job.Snapshot) bool {
	if s.Job == nil {
		r.Jobs = append(r.Jobs, nil)
		return true
	}
	j, state := *s.Job, s.State
	if !j.IsRecord() {
		j.Request.Body, j.Request.Headers = nil, nil
		state.Attempts = state.Attempts[max(len(state.Attempts)-1, 0):]
	}
	r.Jobs = append(r.Jobs, &store.Handed{Job: &j, State: state})
	r.bytes += 1024 + len(j.Request.Body) + len(j.Request.URL) + len(j.Request.UserID) + len(state.Progress)
	if state.Result != nil {
		r.bytes += len(state.Result.Body) + len(state.Result.Headers)
	}
	return r.bytes < replyBytes
}

// ServeHTTP serves a peer's query.
func (s *Service) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var q query
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxQueryBytes))
	if err == nil {
		err = decode(body, &q)
	}
	if err != nil {
		httpjson.Error(w, http.StatusBadRequest, "the query cannot be read: "+err.Error())
		return
	}
	got, err := s.serve(r.Context(), q)
	if err != nil {
		httpjson.Error(w, http.StatusServiceUnavailable, err.Error())
		return
	}
	w.Header().Set("Content-Type", "application/cbor")
	_, _ = w.Write(encode(got)) // the peer repeats a query that fails
}

// serve responds to a query from this node's store.
func (s *Service) serve(ctx context.Context, q query) (r reply, err error) {
	if q.CleanUp {
		s.usage.expire()
		chans.Notify(s.cleanupDue)
	}
	if d := s.driver(q.CancelBatch); d != nil {
		d.cancel(ctx)
	}
	if q.CancelLines {
		s.endWaiting(ctx, q.Keys, s.Config.Cancel)
	}
	if q.WithdrawLines {
		s.endWaiting(ctx, q.Keys, s.Withdraw)
	}
	jobs := s.localJobs(ctx, q.Keys)
	if q.Headers {
		jobs = s.localHeaders(ctx, q.Before)
	}
	for snapshot, err := range jobs {
		if err != nil {
			return r, err
		}
		if hasRoom := r.add(s.withLackOfSpace(snapshot)); !hasRoom {
			break
		}
	}
	return r, nil
}

// localJobs iterates over the jobs with the given keys. It yields the zero Snapshot for one that the store lacks.
func (s *Service) localJobs(ctx context.Context, keys []job.Key) iter.Seq2[job.Snapshot, error] {
	return func(yield func(job.Snapshot, error) bool) {
		for _, key := range keys {
			found, err := s.Records.byKey(ctx, key)
			if errors.Is(err, store.ErrNotFound) {
				found, err = job.Snapshot{}, nil
			}
			if !yield(found, err) {
				return
			}
		}
	}
}

// localHeaders iterates over the records of the store's headers in descending order of ID, starting below before.
func (s *Service) localHeaders(ctx context.Context, before job.ID) iter.Seq2[job.Snapshot, error] {
	return func(yield func(job.Snapshot, error) bool) {
		for more := true; more; more = !before.IsZero() {
			page, err := s.Records.List(ctx, store.Query{UserID: headersUser, Limit: maxQueryKeys, Before: before})
			if err != nil {
				yield(job.Snapshot{}, err)
				return
			}
			for _, found := range page.Jobs {
				if !yield(found, nil) {
					return
				}
			}
			before = page.Next
		}
	}
}

// endWaiting calls end for the jobs with the given keys, except those in flight, which may already cost money. The driver asks again
// for as long as a job is unfinished.
func (s *Service) endWaiting(ctx context.Context, keys []job.Key, end func(context.Context, job.ID) (job.Snapshot, error)) {
	var group errgroup.Group
	group.SetLimit(cancelWorkers)
	for _, key := range keys {
		group.Go(func() error {
			found, err := s.Records.byKey(ctx, key)
			if err == nil && !found.State.Phase().Ended() && !found.State.Open() {
				_, err = end(ctx, found.Job.ID)
			}
			return err
		})
	}
	_ = group.Wait()
}
