package dispatch

import (
	"cmp"
	"context"
	"io"
	"math"
	"net/http"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/network/egress"
	"github.com/aquifer-fleet/aquifer/node/internal/dispatch/sink"
	"github.com/aquifer-fleet/aquifer/node/internal/web/upload"
)

// transfer is the exchange of a call with a sink.Transfer. It has a context and a timer of its own in place of a deadline, because its
// timeout may restart, and its response may outlive the attempt.
type transfer struct {
	sink.Transfer
	cancel   context.CancelCauseFunc
	unwatch  func() bool // stops following the attempt's context
	timeout  time.Duration
	timer    *time.Timer
	detached bool
}

func (c *Call) transfer() sink.Transfer {
	if c.Sink == nil {
		return sink.Transfer{}
	}
	return c.Sink.Transfer
}

// startTransfer adds the upload to r, if there is one, and returns the context for sending r. The caller must call end.
func startTransfer(attempt context.Context, how sink.Transfer, timeout time.Duration, r *egress.Request) (context.Context, *transfer) {
	ctx, cancel := context.WithCancelCause(context.WithoutCancel(attempt))
	t := &transfer{Transfer: how, cancel: cancel, timeout: cmp.Or(timeout, math.MaxInt64)}
	t.unwatch = context.AfterFunc(attempt, func() { cancel(context.Cause(attempt)) })
	t.timer = time.AfterFunc(t.timeout, func() { cancel(context.DeadlineExceeded) })
	if how.Upload != nil {
		r.Upload = timedUpload{how.Upload, t}
	}
	return ctx, t
}

// receive prepares the reading of a response, and reports whether that is a standing stream.
func (t *transfer) receive(resp *http.Response) (stands bool) {
	switch {
	case resp.Body == http.NoBody:
	case t.Stands(resp.StatusCode, resp.Header):
		return true
	case t.Web:
		resp.Body = fromTarget{resp.Body, t}
	}
	return false
}

// detach returns the body of a standing stream, which end leaves open.
func (t *transfer) detach(body io.ReadCloser) io.ReadCloser {
	t.detached = true
	return &standingBody{body: body, cancel: t.cancel, lock: make(chan struct{}, 1)}
}

// PassHangUp implements hangup.Exchange.
func (t *transfer) PassHangUp() { t.cancel(nil) }

func (t *transfer) end() {
	t.unwatch()
	t.timer.Stop()
	if !t.detached {
		t.cancel(nil)
	}
}

// fromTarget is a response body whose timeout runs only during a read.
type fromTarget struct {
	io.ReadCloser
	t *transfer
}

func (b fromTarget) Read(p []byte) (int, error) {
	b.t.timer.Reset(b.t.timeout)
	defer b.t.timer.Stop()
	return b.ReadCloser.Read(p)
}

type timedUpload struct {
	*upload.Body
	t *transfer
}

func (u timedUpload) Open() io.ReadCloser { return fromClient{u.Body.Open(), u.t} }

// fromClient is a request body whose timeout runs only between reads.
type fromClient fromTarget

func (b fromClient) Read(p []byte) (int, error) {
	b.t.timer.Stop()
	defer b.t.timer.Reset(b.t.timeout)
	return b.ReadCloser.Read(p)
}

// standingBody is a response body that one goroutine may close while another reads it.
type standingBody struct {
	cancel context.CancelCauseFunc

	lock chan struct{} // guards body, which is nil after Close; virtual time cannot pass a wait for a mutex
	body io.ReadCloser
}

func (b *standingBody) Read(p []byte) (int, error) {
	b.lock <- struct{}{}
	defer func() { <-b.lock }()
	if b.body == nil {
		return 0, http.ErrBodyReadAfterClose
	}
	return b.body.Read(p)
}

func (b *standingBody) Close() error {
	b.cancel(nil) // ends a read, and so frees the lock
	b.lock <- struct{}{}
	defer func() { <-b.lock }()
	body := b.body
	if body == nil {
		return nil
	}
	b.body = nil
	return body.Close()
}
