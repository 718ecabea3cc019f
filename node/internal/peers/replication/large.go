package replication

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/backoff"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// A copy above batchBytes may exceed a limit of the server, such as proto-max-bulk-len, or the time of a call. The server then
// closes the connection. Such a copy is therefore sent alone and on a connection of its own, and its failure is not Valkey's.

// maxRefusalDelay caps the time for which copies of a refused size are not sent.
const maxRefusalDelay = time.Minute

// errRefused means that Valkey works, but has not accepted a large copy.
var errRefused = errors.New("valkey does not accept a copy of this size")

// refusals spares Valkey and the other jobs from large copies that would fail again.
type refusals struct {
	mu    sync.Mutex // guards the fields below
	size  int        // of the copy that failed last; 0 if one of its size has succeeded since
	delay time.Duration
	until time.Time
	jobs  map[job.ID]struct{} // the jobs that were refused during the present delay
}

// takeBatch returns how many of the writes form the next batch. That is at least one.
func takeBatch[W interface{ Size() int }](writes []W) (n int) {
	for bytes := 0; n < min(len(writes), batchJobs); n++ {
		if bytes += writes[n].Size(); n > 0 && bytes > batchBytes {
			break
		}
	}
	return n
}

// sendLarge is send for one large copy.
func (r *Replicator) sendLarge(ctx context.Context, w *writer, x Write) (outcomes []Outcome, confirmed bool, err error) {
	if r.refusals.skip(x) {
		return nil, false, errRefused
	}
	outcomes, confirmed, err = r.sendWithLease(ctx, w, []Write{x})
	if err == nil {
		r.refusals.accepted(x)
		return outcomes, confirmed, nil
	}
	if r.renew(ctx) != nil { // the failure was Valkey's after all
		return nil, false, err
	}
	r.refusals.refused(x, r.interval())
	r.cfg.Logger.Warn("valkey did not accept a large copy; check its proto-max-bulk-len", "job_id", x.ID.String(), "bytes", x.Size(), "error", err)
	return nil, false, fmt.Errorf("%w: %w", errRefused, err)
}

// skip reports whether a copy is too large to be sent now, and if so, records its job.
func (f *refusals) skip(x Write) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	skip := x.Size() >= f.size && time.Now().Before(f.until)
	if skip {
		f.jobs[x.ID] = struct{}{}
	}
	return skip
}

// waits reports whether a job's copy was refused and is not due again yet.
func (f *refusals) waits(id job.ID) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	_, refused := f.jobs[id]
	return refused && time.Now().Before(f.until)
}

// refused starts a delay, which is twice the previous one, or else first. The size of an earlier refusal is forgotten:
// that copy may have failed by chance, and would otherwise wait for as long as a larger one keeps failing.
func (f *refusals) refused(x Write, first time.Duration) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.size, f.delay = x.Size(), backoff.Next(f.delay, first, maxRefusalDelay)
	f.until, f.jobs = time.Now().Add(f.delay), map[job.ID]struct{}{x.ID: {}}
}

func (f *refusals) accepted(x Write) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if x.Size() >= f.size {
		f.size, f.delay, f.until, f.jobs = 0, 0, time.Time{}, nil
	}
}
