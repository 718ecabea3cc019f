// Package upload passes a large request body from a client's connection to one attempt, without keeping it.
//
// The body stays unread until an attempt has a connection, so a call can wait and fail over like any other. From its first byte on it
// belongs to that attempt. A goroutine copies it through a pipe, because an attempt must be able to stop reading while the client is
// silent, and interrupting the read itself would end the client's request.
//
// The bodies of waiting requests stay in memory, up to an eighth of AQUIFER_MEMORY_LIMIT_MB in all. Beyond that, a body
// above 16 KB waits in a temporary file, or its request gets 503 if the disk is full. Over HTTP/1, the node does not
// read a queued large upload, so it notices its client's hang-up only when its turn comes.
package upload

import (
	"bytes"
	"context"
	"errors"
	"io"
	"maps"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
)

const (
	// idleTimeout is how long a client may send nothing while it holds a slot.
	idleTimeout = time.Minute
	// discardTimeout bounds the time for reading the rest of a body that nobody wants.
	discardTimeout = 30 * time.Second
	bufferBytes    = 32 << 10
	// A body that has waited for queuedTime keeps its end back for hangUpTime, in which the server notices a close that follows the body.
	queuedTime, hangUpTime = 250 * time.Millisecond, 20 * time.Millisecond
)

// ErrSpent is the error of a second attempt to send a body.
var ErrSpent = errors.New("the upload has been sent once, and the node does not keep it")

// Body is the body of a client's request. It is safe for concurrent use.
type Body struct {
	// Failed is called if the client's body breaks off, and must cancel the call. The attempt's read waits for that, so that the
	// failure does not count against the backend. Set it before Open.
	Failed func()

	client  http.ResponseWriter
	request *http.Request
	arrived time.Time
	conn    *http.ResponseController
	start   []byte        // what the handler has already read
	copied  chan struct{} // closed when the goroutine has ended
	whole   atomic.Bool   // the goroutine has read the last byte

	awaitsContinue atomic.Bool

	mu       sync.Mutex     // guards the fields below, and those of every reader
	pipe     *io.PipeReader // nil until the first read
	finished bool
	err      error
}

// New returns the body of r, which begins with start. The handler must call Finish.
func New(w http.ResponseWriter, r *http.Request, start []byte) *Body {
	b := &Body{client: w, request: r, arrived: time.Now(), conn: http.NewResponseController(w), start: start, copied: make(chan struct{})}
	b.awaitsContinue.Store(start == nil && r.ProtoAtLeast(1, 1) && r.Header.Get("Expect") != "")
	if r.ProtoMajor == 1 {
		_ = b.conn.EnableFullDuplex()         // the backend may respond while it reads; fails only without a connection
		w.Header().Set("Connection", "close") // an unread rest must not pass for the next request
	}
	return b
}

// Size returns the length of the body, or -1 if the client has not stated it.
func (b *Body) Size() int64 { return b.request.ContentLength }

// Spent reports whether an attempt has begun to read the body. b may be nil.
func (b *Body) Spent() bool {
	if b == nil {
		return false
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.pipe != nil
}

// Incomplete reports whether a part of the body is still unread. b may be nil.
func (b *Body) Incomplete() bool { return b != nil && !b.whole.Load() }

// Open returns the reader of one attempt. Closing it interrupts a read, and leaves an unread body to the next attempt.
//
// Open sends the 100 Continue that a client awaits. The server would send it at the first read, on another goroutine, and could mix it
// with an interim response of the backend.
func (b *Body) Open() io.ReadCloser {
	if b.awaitsContinue.Swap(false) {
		h := b.client.Header()
		final := maps.Clone(h)
		clear(h)
		b.client.WriteHeader(http.StatusContinue)
		maps.Copy(h, final)
	}
	return &reader{body: b}
}

type reader struct {
	body   *Body
	pipe   *io.PipeReader // nil until the first read
	closed bool
}

func (r *reader) Read(p []byte) (int, error) {
	pipe, err := r.claim()
	if err != nil {
		return 0, err
	}
	return pipe.Read(p)
}

func (r *reader) claim() (*io.PipeReader, error) {
	b := r.body
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case r.closed:
		return nil, io.ErrClosedPipe
	case r.pipe != b.pipe:
		return nil, ErrSpent
	case r.pipe == nil:
		var to *io.PipeWriter
		r.pipe, to = io.Pipe()
		b.pipe = r.pipe
		if !b.finished { // else the call is being cancelled
			go b.copyTo(to)
		}
	}
	return r.pipe, nil
}

func (r *reader) Close() error {
	r.body.mu.Lock()
	defer r.body.mu.Unlock()
	r.closed = true
	if r.pipe == nil {
		return nil
	}
	return r.pipe.Close()
}

func (b *Body) copyTo(pipe *io.PipeWriter) {
	defer close(b.copied)
	queued := time.Since(b.arrived) >= queuedTime
	from, buf := io.MultiReader(bytes.NewReader(b.start), b.request.Body), make([]byte, bufferBytes)
	for {
		_ = b.conn.SetReadDeadline(time.Now().Add(idleTimeout)) // fails only without a connection
		n, err := from.Read(buf)
		if err != nil && err != io.EOF {
			b.fail(err)
			return
		}
		_ = b.conn.SetReadDeadline(time.Time{}) // a slow backend is not the client's fault
		// The close of a client that has left the queue lies behind its unread body. The backend must not get all of such a request.
		if err == io.EOF && queued && !ctxtime.Sleep(b.request.Context(), hangUpTime) {
			b.fail(context.Canceled)
			return
		}
		b.whole.Store(err == io.EOF)
		_, unwanted := pipe.Write(buf[:n])
		if err == io.EOF {
			_ = pipe.Close() // never fails
			return
		}
		if unwanted != nil {
			b.discard()
			return
		}
	}
}

func (b *Body) fail(err error) {
	b.mu.Lock()
	if !b.finished {
		b.err = err
	}
	b.mu.Unlock()
	b.Failed()
}

// discard reads the rest of the body. Many HTTP/1 clients send all of it before they read the response.
func (b *Body) discard() {
	if b.request.ProtoMajor == 1 {
		_ = b.conn.SetReadDeadline(time.Now().Add(discardTimeout))
		_, _ = io.Copy(io.Discard, b.request.Body) // the response is sent in any case
	}
}

// Finish ends the use of the client's connection, and returns why its body has broken off, if it has. b may be nil, and a second call
// does nothing.
func (b *Body) Finish() error {
	if b == nil {
		return nil
	}
	b.mu.Lock()
	pipe, again, err := b.pipe, b.finished, b.err
	b.finished = true
	b.mu.Unlock()
	switch {
	case again:
	case pipe != nil:
		_ = pipe.Close() // never fails
		if b.request.ProtoMajor != 1 {
			_ = b.request.Body.Close() // interrupts the goroutine's read
		}
		<-b.copied
	case !b.awaitsContinue.Load():
		b.discard()
	}
	return err
}
