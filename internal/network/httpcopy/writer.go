package httpcopy

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"time"
)

const (
	// chunkSize is how many bytes a client must take within a Writer's timeout.
	chunkSize = 64 << 10
	// bufferSize is how many bytes Copy holds at a time.
	bufferSize = 32 << 10
	// rearmDivisor gives the part of the timeout during which writes share one deadline.
	rearmDivisor = 32
)

// MaxPause is the timeout for the client of a route, which may pause a download as it could without the node. The node that runs
// the call cuts it sooner if that frees a slot for others.
const MaxPause = time.Hour

var buffers = sync.Pool{New: func() any { return new([bufferSize]byte) }}

// ErrClient is wrapped by the error of a failed write to the client.
var ErrClient = errors.New("client disconnected")

// Writer sends a response to a client that may be slow or stalled. One goroutine owns it.
type Writer struct {
	// End is the deadline for the whole body, or zero for none.
	End time.Time
	// LeaveDeadline lets WriteBody leave the deadline set between parts, so that an event costs no timer operation. It is safe
	// only for HTTP/1 without TLS, where a deadline that expires between writes has no effect.
	LeaveDeadline bool

	w       http.ResponseWriter
	rc      http.ResponseController
	timeout time.Duration
	left    int64     // bytes of the body still to write; negative if unknown
	armedAt time.Time // when the deadline was set; zero if there is none
}

// NewWriter returns a Writer whose timeout limits each chunk. A stalled client therefore cannot hold a response open, while a
// slow one can still receive a large body.
func NewWriter(w http.ResponseWriter, timeout time.Duration) *Writer {
	return &Writer{w: w, rc: *http.NewResponseController(w), timeout: timeout, left: -1}
}

// WriteHead writes the status and declares the trailers. Without trailers it sets Content-Length, unless length is -1, because
// HTTP/1.1 cannot carry both.
func (w *Writer) WriteHead(status int, length int64, trailers []string) {
	h := w.w.Header()
	if _, ok := h["Content-Type"]; !ok {
		h["Content-Type"] = nil // otherwise the server would guess one
	}
	switch {
	case len(trailers) > 0:
		h["Trailer"] = trailers
	case length >= 0 && status != http.StatusNoContent && status != http.StatusNotModified:
		h["Content-Length"] = []string{strconv.FormatInt(length, 10)}
	}
	w.left = length
	w.w.WriteHeader(status)
}

// Write writes b without flushing it.
func (w *Writer) Write(b []byte) error {
	for chunk := range slices.Chunk(b, chunkSize) {
		w.arm()
		if _, err := w.w.Write(chunk); err != nil {
			return fmt.Errorf("%w: %w", ErrClient, err)
		}
	}
	return nil
}

// Send writes and flushes b. It leaves no deadline set, because over HTTP/2 an expired one resets even an idle stream.
func (w *Writer) Send(b []byte) error {
	err := w.flush(b)
	if err == nil {
		w.armedAt = time.Time{}
		w.deadline(time.Time{})
	}
	return err
}

// flush writes and flushes b, and leaves the deadline set.
func (w *Writer) flush(b []byte) error {
	if len(b) == 0 {
		w.arm()
	} else if err := w.Write(b); err != nil {
		return err
	}
	if err := w.rc.Flush(); err != nil && !errors.Is(err, errors.ErrUnsupported) {
		return fmt.Errorf("%w: %w", ErrClient, err)
	}
	return nil
}

// arm sets the deadline for a write, unless the one that is set leaves nearly the whole timeout.
func (w *Writer) arm() {
	if !w.armedAt.IsZero() && time.Since(w.armedAt) < w.timeout/rearmDivisor {
		return
	}
	w.armedAt = time.Now()
	by := w.armedAt.Add(w.timeout)
	if !w.End.IsZero() && w.End.Before(by) {
		by = w.End
	}
	w.deadline(by)
}

// deadline ignores the error, because a ResponseWriter without deadlines cannot stall.
func (w *Writer) deadline(t time.Time) { _ = w.rc.SetWriteDeadline(t) }

// Body is the body of a response that may still be arriving.
type Body interface {
	// Next returns the next bytes, which are valid until the next call. It returns io.EOF, unwrapped, after the whole body.
	Next(ctx context.Context) ([]byte, error)
	// Trailer may be called once Next has returned io.EOF.
	Trailer() http.Header
}

// WriteBody sends each part of a body as it arrives, and then the trailers. It leaves the end of a body of known length to the
// server's final flush. After an error the caller must call Abort.
func (w *Writer) WriteBody(ctx context.Context, body Body) error {
	for {
		part, err := body.Next(ctx)
		if len(part) > 0 {
			write := w.Send
			if w.left -= int64(len(part)); w.left == 0 {
				write = w.Write
			} else if w.LeaveDeadline {
				write = w.flush
			}
			if err := write(part); err != nil {
				return err
			}
		}
		if err == io.EOF { //nolint:errorlint // a wrapped io.EOF is a body that broke off
			w.WriteTrailer(body.Trailer())
			w.arm() // covers the server's final write
			return nil
		}
		if err != nil {
			return err
		}
	}
}

// WriteTrailer sets the trailers, after the body.
func (w *Writer) WriteTrailer(trailer http.Header) {
	for name, values := range EndToEnd(trailer) {
		w.w.Header()[http.TrailerPrefix+name] = values
	}
}

// Abort makes the server drop the connection, so that the client cannot mistake a part of the body for the whole.
func (w *Writer) Abort() {
	_ = w.Send(nil) // the client gets what has arrived, if it still reads
	w.deadline(time.Unix(1, 0))
}

// Copy sends the status, the body and the trailers of resp, as fast as the client reads. The caller has copied the headers. Copy
// aborts the connection after an error.
func (w *Writer) Copy(resp *http.Response) (err error) {
	buf, _ := buffers.Get().(*[bufferSize]byte)
	defer buffers.Put(buf)
	w.WriteHead(resp.StatusCode, resp.ContentLength, Names(resp.Trailer))
	if resp.ContentLength < 0 || resp.ContentLength > bufferSize { // a small response costs one write
		err = w.Send(nil)
	}
	if err == nil {
		err = w.WriteBody(context.Background(), responseBody{resp, buf[:]}) // the context of its request cancels resp
	}
	if err != nil {
		w.Abort()
	}
	return err
}

type responseBody struct {
	resp *http.Response
	buf  []byte
}

func (b responseBody) Next(context.Context) ([]byte, error) {
	n, err := b.resp.Body.Read(b.buf)
	return b.buf[:n], err
}

func (b responseBody) Trailer() http.Header { return b.resp.Trailer }
