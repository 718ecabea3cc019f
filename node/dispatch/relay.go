package dispatch

import (
	"context"
	"errors"
	"io"
	"net/http"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/provider/llm"
	"github.com/aquifer-fleet/aquifer/node/egress"
	"github.com/aquifer-fleet/aquifer/node/internal/relay/sink"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/pace"
)

// relayable reports whether a response may be streamed to the client: it has a body, and its status and headers do not
// signal overload. A 2xx never does.
func relayable(resp *http.Response) bool {
	if resp.Body == http.NoBody {
		return false
	}
	return resp.StatusCode < http.StatusMultipleChoices || !pace.ReadOverload(resp.StatusCode, resp.Header, time.Now()).Rejects()
}

// readRelayed streams a response body to the clients that wait for it. The client gets the whole body, whatever its size.
// o keeps as much as the job needs.
func (d *Dispatcher) readRelayed(resp *http.Response, c *Call, mem reserver, o *Outcome) (err error) {
	stored := max(c.KeepBytes, sink.Window) // a response that is not streamed is relayed from o
	limit := d.limit
	exceedsLimit := limit >= 0 && max(resp.ContentLength, stored) > limit
	if !c.KeepWhole || exceedsLimit {
		limit = stored
	}
	body := resp.Body
	defer func() { _ = body.Close() }() // the outcome is known by then
	src := &tee{ctx: mem.ctx, deadline: mem.deadline, body: body, attempt: c.Sink}
	fitsWindow := 0 <= limit && limit <= sink.Window
	if fitsWindow && resp.ContentLength < 0 && llm.FormatOf(resp.Header) != llm.Document {
		return d.readEvents(src, int(limit), o)
	}
	resp.Body = src
	if o.Body, o.Truncated, err = egress.ReadBody(resp, limit, mem.reserve); err != nil || !o.Truncated {
		return err
	}
	if int64(len(o.Body)) > stored { // too large for a webhook, so free the excess while the rest is streamed
		o.Body = append([]byte(nil), o.Body[:stored]...)
		mem.lease.Keep(stored)
	}
	if err := src.drain(d.limit, new(packedBody)); err != nil {
		o.Body, o.Truncated = nil, false
		return err
	}
	return nil
}

// readEvents reads an event stream, and keeps up to limit bytes in o. So few need no reservation of memory.
func (d *Dispatcher) readEvents(src *tee, limit int, o *Outcome) error {
	start := packedBody{room: limit + 1} // the last byte shows whether the body goes on
	if err := src.drain(d.limit, &start); err != nil {
		return err
	}
	body, err := start.bytes()
	o.Body, o.Truncated = job.Cut(body, limit)
	return err
}

// tee reads a response body and copies it to the client until the client disconnects.
type tee struct {
	ctx          context.Context
	deadline     time.Time
	body         io.Reader
	attempt      *sink.Attempt
	read         int64
	disconnected bool // the client has disconnected
}

// Read reads from the body and writes to the client. Any error other than io.EOF is an *egress.Error.
func (t *tee) Read(p []byte) (int, error) {
	n, err := t.body.Read(p[:min(len(p), sink.Window/2)])
	t.read += int64(n)
	if n == 0 || t.disconnected {
		return n, err
	}
	switch werr := t.attempt.Write(t.ctx, p[:n], t.deadline); {
	case werr == nil:
	case errors.Is(werr, sink.ErrNoClient):
		t.disconnected = true
	case errors.Is(werr, context.DeadlineExceeded):
		return 0, &egress.Error{Cause: egress.Timeout, Sent: true, Err: werr}
	default:
		return 0, &egress.Error{Cause: egress.Canceled, Sent: true, Err: werr}
	}
	return n, err
}

// Close leaves the body open for drain.
func (*tee) Close() error { return nil }

// drainBytes is the first size of drain's buffer. It suits the events of a stream, and grows for a download.
const drainBytes = 1 << 10

// drain reads the rest of the body, and adds it to kept. Once the client has disconnected and kept is full, it stops after limit
// bytes in total, as the attempt of a queued job does.
func (t *tee) drain(limit int64, kept *packedBody) error {
	buf := make([]byte, drainBytes)
	for kept.room > 0 || t.mayReadOn(limit) {
		n, err := t.Read(buf)
		kept.add(buf[:n])
		if err == io.EOF { //nolint:errorlint // a wrapped io.EOF is a body that broke off
			return nil
		}
		if err != nil {
			return err
		}
		if n == len(buf) && n < sink.Window/2 {
			buf = make([]byte, 2*n)
		}
	}
	return nil
}

func (t *tee) mayReadOn(limit int64) bool {
	withinLimit := limit < 0 || t.read <= limit
	return withinLimit || !t.disconnected
}
