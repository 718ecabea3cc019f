// Package payload keeps the body and the credentials of an attached job out of the store. A restart cancels such a job,
// so only a redrive would read them from there. The body is therefore stored only if the job fails. The credentials
// never are, and a redrive must bring them.
package payload

import (
	"context"
	"errors"
	"math"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/aquifer-fleet/aquifer/internal/disk/tempfile"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/dispatch"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/admit"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// smallBody is the size up to which a body always stays in memory. Its client's connection uses more.
const smallBody = 16 << 10

// Holder holds payloads until their jobs finish: in memory within a budget, and beyond it in temporary files. It wraps the store
// in which the jobs finish. It is safe for concurrent use.
type Holder struct {
	store.Store
	files    *tempfile.Dir
	diskFull func() bool
	budget   int64
	memory   *semaphore.Weighted // bodies in memory
	storing  *semaphore.Weighted // bodies that Finish is storing
	garbage  atomic.Int64        // bytes spilled since the latest forced collection

	mu   sync.Mutex
	held map[string]payload // by the job's random idempotency key
}

// payload is what the stored request lacks.
type payload struct {
	held    bool // false in the zero payload, which a job gets whose payload is lost
	url     string
	headers []job.Header
	body    []byte         // nil if spilled is set
	spilled *tempfile.Body // nil if the body is in memory
	size    int64
}

// New returns a Holder with a memory budget in bytes, or none if it is 0. dir is the argument of tempfile.Create. While diskFull
// returns true, the bodies of failed jobs are dropped.
func New(s store.Store, budget int64, dir string, diskFull func() bool) *Holder {
	if budget == 0 {
		budget = math.MaxInt64
	}
	return &Holder{
		Store: s, files: &tempfile.Dir{Path: dir}, diskFull: diskFull, budget: budget,
		memory: semaphore.NewWeighted(budget), storing: semaphore.NewWeighted(budget), held: make(map[string]payload),
	}
}

// DiskBytes returns the size of the temporary files.
func (h *Holder) DiskBytes() int64 { return h.files.Bytes() }

// Hold moves the payload out of an attached request, and returns the body if it went to a file. The caller must release
// that, and call the Holder's Release unless the job is stored. The error is a fault.
func (h *Holder) Hold(r *job.Request) (*tempfile.Body, error) {
	p := payload{held: true, url: r.URL, headers: r.Headers, body: r.Body, size: int64(len(r.Body))}
	if p.size > smallBody && !h.memory.TryAcquire(p.size) {
		if err := h.spill(&p); err != nil {
			return nil, &fault.Error{Kind: fault.Unavailable, Detail: "the node has no space for the body", RetryAfter: 5 * time.Second, Err: err}
		}
	}
	r.Withhold()
	h.mu.Lock()
	defer h.mu.Unlock()
	h.held[r.KeyName] = p
	return p.spilled.Retain(), nil // the call may move to another node after its job was discarded
}

// spill moves a body to a temporary file.
func (h *Holder) spill(p *payload) error {
	file, err := h.files.Store(p.body)
	if err != nil {
		return err
	}
	p.body, p.spilled = nil, file
	if n := h.garbage.Add(p.size); n > h.budget && h.garbage.CompareAndSwap(n, 0) {
		runtime.GC() // the runtime would let a burst of spilled bodies fill the whole memory limit
	}
	return nil
}

// Release frees the payload of a request, if it is held.
func (h *Holder) Release(r *job.Request) {
	h.mu.Lock()
	p := h.held[r.KeyName]
	delete(h.held, r.KeyName)
	h.mu.Unlock()
	if p.spilled != nil {
		p.spilled.Release()
	} else if p.size > smallBody {
		h.memory.Release(p.size)
	}
}

func (h *Holder) get(r *job.Request) payload {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.held[r.KeyName]
}

// Fill puts a withheld payload into the call for r. If the payload is lost, the call gets no method and cannot be sent.
func (h *Holder) Fill(c *dispatch.Call, r *job.Request) {
	if r.Withheld == nil {
		return
	}
	p := h.get(r)
	if !p.held {
		c.Method = ""
	}
	if c.URL, c.Headers, c.Body = p.url, p.headers, p.body; p.spilled != nil {
		c.BodyReader = p.spilled.Reader()
	}
}

// Finish implements store.Transitions. It stores the body of a job that has failed, and releases the payload of any job.
func (h *Holder) Finish(ctx context.Context, f store.Finish) (job.Entry, error) {
	r := &f.Job.Request
	if r.Withheld == nil {
		return h.Store.Finish(ctx, ForBatchLine(f))
	}
	// Only the job in the call's own region can be redriven, and only if the node has its body.
	partial := r.Call != nil && (r.Call.Crossed || r.Call.Streamed)
	p := h.get(r)
	keptAsFailed := f.Next.Status == job.Failed && !f.Job.Voided(f.Next)
	mayBeRedriven := keptAsFailed && p.held && !partial && !r.Call.IsAtPort()
	if mayBeRedriven && !h.diskFull() {
		if weight := min(admit.BodyCopies*p.size, h.budget); p.size > smallBody {
			if err := h.storing.Acquire(ctx, weight); err != nil {
				return job.Entry{}, err
			}
			defer h.storing.Release(weight)
		}
		if whole, err := p.restore(*f.Job); err == nil { // the job must end even if the file is unreadable
			f.Job, f.ReplaceJob = whole, true
		}
	}
	e, err := h.Store.Finish(ctx, f)
	if !errors.Is(err, store.ErrStale) { // after any other error the write may have been applied
		h.Release(r)
	}
	return e, err
}

// restore returns j with its body. Its URL and headers stay redacted.
func (p payload) restore(j job.Job) (_ *job.Job, err error) {
	if p.spilled != nil {
		p.body, err = p.spilled.Bytes()
	}
	j.Request.Body = p.body
	j.Request.Withheld = nil
	return &j, err
}
