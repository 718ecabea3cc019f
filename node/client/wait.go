package client

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node/job"
)

const (
	// waitPatience is how long a wait lasts while the job's node cannot be reached, as during a restart.
	waitPatience = time.Minute
	// maxPartial is how many open requests may have fewer than job.MaxBatchJobs jobs. The last of them is short, so that a
	// new job soon joins one.
	maxPartial = 4
)

// Wait returns a job once it has completed or failed. It never replaces the job's webhook, and the end of ctx does not
// cancel the job. It gives up after a minute in which the job's node cannot be reached.
//
// Concurrent calls share their requests, which therefore do not get the values of ctx.
func (c *Client) Wait(ctx context.Context, id string) (j Job, err error) {
	done := make(chan struct{})
	c.WaitFunc(ctx, id, func(got Job, failure error) {
		j, err = got, failure
		close(done)
	})
	<-done
	return j, err
}

// WaitFunc is like Wait, but returns at once, and calls done in another goroutine. While done blocks, the client reads
// no further results of the jobs that share its request.
func (c *Client) WaitFunc(ctx context.Context, id string, done func(Job, error)) {
	if _, err := job.ParseID(id); err != nil { // it could spoil the request of the other calls
		go done(Job{}, notFound(id))
		return
	}
	call := &waitCall{id: id, done: done}
	w := c.waits
	if w.client != c { // c is a copy, which may have another token
		w = &waits{client: c}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	call.stop = context.AfterFunc(ctx, func() {
		call.left.Store(true)
		if r := call.request.Swap(nil); r != nil && r.calls.Add(-1) == 0 {
			r.cancel()
		}
		done(Job{}, ctx.Err())
	})
	w.idle = append(w.idle, call)
	w.start()
}

// waits is the state of a client's shared requests.
type waits struct {
	client  *Client
	longest atomic.Int64 // the time.Duration that a gateway lets a wait last; 0 if unknown

	mu      sync.Mutex
	idle    []*waitCall // the calls that are in no open request
	partial int
}

// waitCall is one call of WaitFunc.
type waitCall struct {
	id      string
	done    func(Job, error)
	stop    func() bool // reports whether the caller may still call done
	left    atomic.Bool
	request atomic.Pointer[waitRequest]
	outage  outage
}

// waitRequest is an open request. It is cancelled when its last call leaves.
type waitRequest struct {
	calls  atomic.Int32
	cancel context.CancelFunc
}

// start sends the requests that the idle calls may have. The caller holds w.mu.
func (w *waits) start() {
	for len(w.idle) >= job.MaxBatchJobs || len(w.idle) > 0 && w.partial < maxPartial {
		n := min(len(w.idle), job.MaxBatchJobs)
		calls := slices.Clone(w.idle[:n])
		w.idle = slices.Delete(w.idle, 0, n)
		partial := n < job.MaxBatchJobs
		timeout := longWait
		if partial {
			if w.partial++; w.partial == maxPartial {
				timeout = shortWait
			}
		}
		go func() {
			unfinished := w.client.waitFor(calls, timeout)
			w.mu.Lock()
			defer w.mu.Unlock()
			if partial {
				w.partial--
			}
			w.idle = append(w.idle, unfinished...)
			w.start()
		}()
	}
}

// waitFor sends one request for some calls, and returns those that go on.
func (c *Client) waitFor(calls []*waitCall, timeout time.Duration) []*waitCall {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	r := &waitRequest{cancel: cancel}
	r.calls.Store(int32(len(calls))) //nolint:gosec // at most job.MaxBatchJobs
	ids := make(map[string]bool, len(calls))
	for _, call := range calls {
		if call.request.Store(r); !call.left.Load() {
			ids[call.id] = true
		} else if call.request.Swap(nil) != nil && r.calls.Add(-1) == 0 {
			return nil
		}
	}
	if len(ids) == 0 {
		return nil
	}
	page := c.readPage(ctx, slices.Collect(maps.Keys(ids)), timeout)
	calls = slices.DeleteFunc(calls, func(call *waitCall) bool { return call.left.Load() || call.update(&page) })
	if len(calls) > 0 {
		ctxtime.Sleep(ctx, page.pause)
	}
	return calls
}

// update reports whether a page ends the call. Otherwise it may lengthen the page's pause.
func (call *waitCall) update(page *waitPage) bool {
	j, finished := page.jobs[call.id]
	err := page.errs[call.id]
	switch {
	case finished:
	case err == nil:
		call.outage = outage{}
		return false
	case isTransient(err):
		if delay, ok := call.outage.delay(waitPatience); ok {
			if page.failed { // otherwise the node has delayed its response
				page.pause = max(page.pause, delay)
			}
			return false
		}
	}
	if call.stop() {
		call.done(j, err)
	}
	return true
}
