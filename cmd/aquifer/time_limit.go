package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node/fault"
)

const (
	// A command that has received nothing for readyInterval sends GET /ready, and waits readyTimeout for it.
	readyInterval = 5 * time.Second
	readyTimeout  = 10 * time.Second
	// maxNodeWait limits a wait without progress at a node that does respond. The slowest requests, and a restart, take
	// about five minutes.
	maxNodeWait = 10 * time.Minute
)

var errNoResponse = errors.New("no response")

// transport returns the transport of all commands that call a node.
func (f nodeFlags) transport(p *process, base *http.Transport) http.RoundTripper {
	return limitedTransport{f.adaptToLocalTLS(p, base), f.url()}
}

// limitedTransport ends the requests to a node that has stopped responding. Silence alone does not show that, because a
// request or a stream may be quiet for minutes.
type limitedTransport struct {
	next    http.RoundTripper
	nodeURL string
}

func (t limitedTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	ctx, cancel := context.WithCancelCause(r.Context())
	w := &watchedRequest{transport: t, ctx: ctx, cancel: cancel}
	r = r.WithContext(ctx)
	if r.Body != nil && r.Body != http.NoBody {
		r.Body = upload{r.Body, w}
	}
	stop := w.watch()
	resp, err := t.next.RoundTrip(r)
	stop()
	if err != nil {
		defer cancel(nil)
		return nil, w.explain(err)
	}
	w.body, resp.Body = resp.Body, w
	return resp, nil
}

// isFrozen reports whether a probe times out. A refusal does not count: a stopping node still finishes its requests.
func (t limitedTransport) isFrozen(ctx context.Context) bool {
	ctx, cancel := context.WithTimeoutCause(ctx, readyTimeout, errNoResponse)
	defer cancel()
	probe, err := http.NewRequestWithContext(ctx, http.MethodGet, t.nodeURL+"/ready", http.NoBody)
	if err != nil {
		return false
	}
	resp, err := t.next.RoundTrip(probe)
	if err == nil {
		_ = resp.Body.Close()
	}
	return errors.Is(context.Cause(ctx), errNoResponse)
}

// watchedRequest is a request of a limitedTransport, and then the body of its response.
type watchedRequest struct {
	transport limitedTransport
	ctx       context.Context
	cancel    context.CancelCauseFunc
	body      io.ReadCloser
	// quietSince is the start of the current wait, or the latest progress of the upload.
	quietSince atomic.Pointer[time.Time]
}

func (w *watchedRequest) silence() time.Duration { return time.Since(*w.quietSince.Load()) }

// upload is the body of a request, which may take any time over a slow link.
type upload struct {
	io.ReadCloser
	request *watchedRequest
}

func (u upload) Read(p []byte) (int, error) {
	u.request.quietSince.Store(new(time.Now()))
	return u.ReadCloser.Read(p)
}

// watch covers one wait for the node, until stop is called.
func (w *watchedRequest) watch() (stop func()) {
	ctx, cancel := context.WithCancel(w.ctx)
	w.quietSince.Store(new(time.Now()))
	timer := time.AfterFunc(readyInterval, func() {
		for w.silence() < maxNodeWait && !w.transport.isFrozen(ctx) {
			if !ctxtime.Sleep(ctx, readyInterval) {
				return
			}
		}
		w.cancel(fmt.Errorf("%w for %v", errNoResponse, w.silence().Round(time.Second)))
	})
	return func() {
		timer.Stop()
		cancel()
	}
}

func (w *watchedRequest) explain(err error) error {
	if cause := context.Cause(w.ctx); err != nil && errors.Is(cause, errNoResponse) {
		return cause
	}
	return err
}

func (w *watchedRequest) Read(p []byte) (int, error) {
	defer w.watch()()
	n, err := w.body.Read(p)
	return n, w.explain(err)
}

func (w *watchedRequest) Close() error {
	defer w.cancel(nil)
	return w.body.Close()
}

// outage measures how long a node has been unavailable to a command that repeats its request. A 429 does not count,
// because a backlog may take any time.
type outage struct{ since time.Time }

// record notes the outcome of a request.
func (o *outage) record(err error) {
	switch {
	case !fault.Is(err, fault.Unavailable) && !fault.Is(err, fault.Draining):
		o.since = time.Time{}
	case o.since.IsZero():
		o.since = time.Now()
	}
}

func (o *outage) tooLong() bool { return !o.since.IsZero() && time.Since(o.since) > maxNodeWait }
