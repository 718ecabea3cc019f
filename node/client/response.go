package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/aquifer-fleet/aquifer/node/fault"
)

// Response is the target's response to a job.
type Response struct {
	Status      int // the target's HTTP status
	ContentType string
	// Body yields the decoded body as it arrives. The caller must close it.
	Body io.ReadCloser
}

// Response waits for the target's response to a job that has Submission.StreamResponse or has finished. A call
// through a route needs an admin token. Closing the body does not cancel the job.
//
// A broken body is resumed at its offset. If that fails for DefaultReconnectTimeout, or the node rejects it, Read returns
// an error that wraps io.ErrUnexpectedEOF and the cause.
func (c *Client) Response(ctx context.Context, id string) (*Response, error) {
	d := newDownload(ctx, DefaultReconnectTimeout)
	d.client, d.id = c, id
	resp, err := d.open()
	for err != nil && d.watchdog.dropped() {
		resp, err = d.open()
	}
	if err != nil {
		return nil, d.fail(err)
	}
	status, err := strconv.Atoi(header(resp.Header, "Upstream-Status"))
	if err != nil {
		return nil, d.fail(errors.Join(fmt.Errorf("response of job %s: %w", id, ErrForeign), resp.Body.Close()))
	}
	return &Response{Status: status, ContentType: resp.Header.Get("Content-Type"), Body: d.start(resp)}, nil
}

// closeGrace is how long a body may go on after its caller has left before its job is cancelled. SDKs close a stream right
// after its last event.
const closeGrace = 250 * time.Millisecond

// download reads one response of a job, over as many connections as it takes. After start, it is the response's body.
type download struct {
	client *Client // nil if the response cannot be resumed
	id     string
	header http.Header // of the requests to the node
	// abandoned, unless nil, is called if the caller leaves a body that goes on, or if the job runs again without a reader.
	abandoned func()

	caller context.Context // also ends with Close
	leave  context.CancelCauseFunc
	conns  context.Context // of the connections, which may outlive the caller by closeGrace
	abort  context.CancelFunc
	detach func() bool // stops conns from ending with caller

	reconnect reconnector
	watchdog  watchdog
	attempt   string // empty until the response has begun
	offset    int64
	reader    *io.PipeReader
	writer    *io.PipeWriter
	done      chan struct{}
}

func newDownload(ctx context.Context, timeout time.Duration) *download {
	d := &download{reconnect: reconnector{timeout: timeout}, done: make(chan struct{})}
	d.caller, d.leave = context.WithCancelCause(ctx)
	d.conns, d.abort = context.WithCancel(context.WithoutCancel(ctx))
	d.detach = context.AfterFunc(d.caller, d.abort)
	if ctx.Err() != nil {
		d.abort() // AfterFunc is asynchronous, and no request may start
	}
	return d
}

// fail releases a download that got no response. It returns the context's error if the context has ended, and otherwise err.
func (d *download) fail(err error) error {
	defer d.leave(nil)
	if d.caller.Err() != nil {
		return d.caller.Err()
	}
	return err
}

// rest returns the request for the part of the job's response that has not arrived.
func (d *download) rest() request {
	q := request{method: http.MethodGet, path: pathOf(d.id) + "/response", header: d.header}
	if d.attempt != "" {
		q.query = url.Values{"offset": {strconv.FormatInt(d.offset, 10)}, "attempt": {d.attempt}}
	}
	return q
}

// open requests the rest of the job's response.
func (d *download) open() (*http.Response, error) {
	q, conn := d.rest(), d.watchdog.connect(d.conns)
	stop := d.watchdog.watch(d.client, q)
	defer stop()
	resp, err := d.client.send(conn, q)
	if err == nil && resp.StatusCode != http.StatusOK {
		defer resp.Body.Close()
		return nil, d.client.responseError(q, resp)
	}
	return resp, err
}

// start returns the body that begins with that of first. A goroutine reads the connections, so that Read returns as soon
// as the context ends, while the connection stays open for closeGrace.
func (d *download) start(first *http.Response) io.ReadCloser {
	d.reader, d.writer = io.Pipe()
	if d.abandoned != nil {
		d.detach()
	}
	stop := context.AfterFunc(d.caller, func() {
		d.writer.CloseWithError(context.Cause(d.caller))
		if d.abandoned != nil {
			time.AfterFunc(closeGrace, d.abort)
		}
	})
	body := first.Body
	d.attempt = header(first.Header, "Attempt")
	go func() {
		defer close(d.done)
		defer d.abort()
		err := d.copy(body)
		stop()
		left := err != nil && d.caller.Err() != nil
		if left {
			err = context.Cause(d.caller)
		}
		d.writer.CloseWithError(err)
		if d.abandoned != nil && (left || fault.Is(err, fault.Conflict)) {
			d.abandoned()
		}
	}()
	return d
}

// copy writes body to d, and continues from the offset whenever a connection breaks.
func (d *download) copy(body io.ReadCloser) error {
	for {
		_, err := io.Copy(d, watchedBody{d, body})
		_ = body.Close() // the copy's result decides
		if err == nil || d.client == nil {
			return err
		}
		var resp *http.Response
		for err != nil {
			if !isTransient(err) || !d.reconnect.wait(d.conns, err) {
				return fmt.Errorf("%w: cannot resume the response at byte %d: %w", io.ErrUnexpectedEOF, d.offset, err)
			}
			resp, err = d.open() //nolint:bodyclose // the next iteration closes it
		}
		body = resp.Body
	}
}

// watchedBody is the body of a download's current connection.
type watchedBody struct {
	d    *download
	body io.Reader
}

func (b watchedBody) Read(p []byte) (int, error) {
	if b.d.client != nil {
		stop := b.d.watchdog.watch(b.d.client, b.d.rest())
		defer stop()
	}
	return b.body.Read(p)
}

// Write passes p to the caller, or discards it once the caller has left.
func (d *download) Write(p []byte) (int, error) {
	d.offset += int64(len(p))
	d.reconnect.reset()
	_, _ = d.writer.Write(p)
	return len(p), nil
}

func (d *download) Read(p []byte) (int, error) { return d.reader.Read(p) }

// Close returns after any cancellation of the job, so that a program may exit at once.
func (d *download) Close() error {
	d.leave(http.ErrBodyReadAfterClose)
	<-d.done
	return nil
}
