package dispatch

import (
	"context"
	"errors"
	"io"
	"net/http"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/network/egress"
	"github.com/aquifer-fleet/aquifer/internal/provider/llm"
	"github.com/aquifer-fleet/aquifer/node/internal/dispatch/buffers"
	"github.com/aquifer-fleet/aquifer/node/internal/dispatch/sink"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// Replay says which relayed responses are kept whole, for a client that repeats its request.
type Replay uint8

// The values of Replay.
const (
	ReplayNone   Replay = iota
	ReplayUnread        // a response whose client has left before its end
	ReplayAll
)

// Replays reports whether a response that has ended is kept for a repeat.
func (c *Call) Replays() bool {
	return c.Replay == ReplayAll || c.Replay == ReplayUnread && !c.Sink.HasReader()
}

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
func (d *Dispatcher) readRelayed(resp *http.Response, c *Call, kept *bodyReader, o *Outcome) (err error) {
	stored := max(c.KeepBytes, sink.Window) // a response that is not streamed is relayed from o
	limit := d.limit
	exceedsLimit := limit >= 0 && max(resp.ContentLength, stored) > limit
	kept.optional = !c.KeepWhole && c.Replay != ReplayNone
	if !c.KeepWhole && !kept.optional || exceedsLimit {
		limit = stored
	}
	body := resp.Body
	defer func() { _ = body.Close() }() // the outcome is known by then
	src := &tee{ctx: kept.ctx, deadline: kept.deadline, body: body, attempt: c.Sink}
	fitsWindow := 0 <= limit && limit <= sink.Window
	if fitsWindow && (resp.ContentLength < 0 || resp.ContentLength > limit) {
		return d.readStart(resp, src, c, int(limit), o)
	}
	kept.relayed = true
	if err = kept.receive(src, resp.ContentLength, limit); err == nil && kept.truncated {
		err = src.drain(d.limit, new(packedBody))
	}
	if err != nil {
		return err
	}
	if kept.optional && kept.size() > stored && !c.Replays() {
		kept.truncated = true
	}
	o.Body, err = kept.load(stored) // a truncated body is of no use to a webhook
	o.Truncated = err == nil && kept.truncated
	return err
}

// borrows reports whether the outcome's body may be a pooled buffer. That of an error can outlive its attempt.
func (c *Call) borrows(resp *http.Response) bool {
	return c.Sink != nil && c.Sink.BorrowsBody && resp.StatusCode < http.StatusBadRequest
}

// isPoolable reports whether a response states a length that suits one pooled buffer.
func (d *Dispatcher) isPoolable(resp *http.Response) bool {
	size := resp.ContentLength
	return resp.Body != http.NoBody && buffers.Small < size && size <= sink.Window && (d.limit < 0 || size <= d.limit)
}

// readStart reads a whole body, and keeps up to limit bytes in o. So few need no reservation of memory.
func (d *Dispatcher) readStart(resp *http.Response, src *tee, c *Call, limit int, o *Outcome) (err error) {
	start := packedBody{room: limit + 1} // the last byte shows whether the body goes on
	start.plain = resp.ContentLength >= 0 || llm.FormatOf(resp.Header) == llm.Document
	if resp.ContentLength >= 0 {
		src.expected = int(min(resp.ContentLength, sink.Window+1))
		start.tail = buffers.Get(src.expected)
	}
	if err := src.drain(d.limit, &start); err != nil {
		return err
	}
	body := start.tail
	if start.plain && c.borrows(resp) {
		c.Sink.Lend(body)
	} else {
		body, err = start.bytes()
		buffers.Free(start.tail)
	}
	o.Body, o.Truncated = job.Cut(body, limit)
	return err
}

// tee reads a response body and copies it to the client until the client disconnects.
type tee struct {
	ctx          context.Context
	deadline     time.Time
	body         io.Reader
	attempt      *sink.Attempt
	expected     int // the least that the body has, or 0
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

// drain's buffer has from eventBytes, which suits the events of a stream, to bulkBytes for a page or a download.
const eventBytes, bulkBytes = 1 << 10, sink.Window / 2

// drain reads the rest of the body, and adds it to kept. Once the client has disconnected and kept is full, it stops after limit
// bytes in total, as the attempt of a queued job does.
func (t *tee) drain(limit int64, kept *packedBody) error {
	var buf []byte
	defer func() { buffers.Free(buf) }()
	for size := min(max(t.expected, eventBytes), bulkBytes); kept.room > 0 || t.mayReadOn(limit); {
		if len(buf) != size {
			buffers.Free(buf)
			buf = buffers.Get(size)[:size]
		}
		n, err := t.Read(buf)
		kept.add(buf[:n])
		if err == io.EOF { //nolint:errorlint // a wrapped io.EOF is a body that broke off
			return nil
		}
		if err != nil {
			return err
		}
		switch {
		case n == size && kept.plain:
			size = bulkBytes
		case n == size:
			size = min(2*n, bulkBytes)
		case n < eventBytes && kept.plain: // the document may be a slow stream
			size = eventBytes
		}
	}
	return nil
}

func (t *tee) mayReadOn(limit int64) bool {
	withinLimit := limit < 0 || t.read <= limit
	return withinLimit || !t.disconnected
}
