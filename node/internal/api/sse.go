package api

import (
	"context"
	"net/http"
	"strconv"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/network/httpcopy"
	"github.com/aquifer-fleet/aquifer/internal/network/socket"
	"github.com/aquifer-fleet/aquifer/node/events"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/resultbody"
)

const (
	// writeTimeout is how long a client may take for one chunk of a response.
	writeTimeout = 10 * time.Second
	// maxUnsentBytes limits the unsent data that the kernel buffers for a client. Without the limit, even a small write
	// blocks until the client has read half of the send buffer, which may be megabytes.
	maxUnsentBytes = 32 << 10
	// reconnectAfter is the SSE retry value: the milliseconds that a client should wait before it reconnects.
	reconnectAfter = "2000"
)

// newWriter returns the writer for a response that may be large or long.
func newWriter(w http.ResponseWriter, r *http.Request) *httpcopy.Writer {
	socket.Of(r).BoundUnsent(maxUnsentBytes)
	return httpcopy.NewWriter(w, writeTimeout)
}

// waitAcked waits up to writeTimeout for the client's TCP stack to acknowledge everything sent, and reports whether it did.
func waitAcked(ctx context.Context, conn *socket.Socket) bool {
	ctx, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()
	return conn.Taken(ctx)
}

// sse writes server-sent events. One goroutine owns it.
type sse struct {
	*httpcopy.Writer
	conn      *socket.Socket
	lastWrite time.Time // time of the last flush
}

// newSSE sets the response headers of an event stream. Nothing is sent before open.
func newSSE(w http.ResponseWriter, r *http.Request) *sse {
	header := w.Header()
	header.Set("Content-Type", "text/event-stream")
	header.Set("Cache-Control", "no-cache")
	header.Set("X-Accel-Buffering", "no") // disables response buffering in nginx
	if r.ProtoMajor == 1 {
		header.Set("Connection", "keep-alive")
	}
	return &sse{Writer: newWriter(w, r), conn: socket.Of(r)}
}

// open sends the headers and the first bytes, which some proxies wait for.
func (s *sse) open() error { return s.send([]byte("retry: " + reconnectAfter + "\n\n")) }

// event sends one event. Its JSON has no line breaks, so one data line holds it whatever its size.
func (s *sse) event(e events.Event) error { return s.frame(e, "") }

// closing sends the last event of a stream that ends before its job.
func (s *sse) closing(e events.Event) error { return s.frame(e, "retry: "+reconnectAfter+"\n") }

// streamed sends an event whose data has the placeholder of body.
func (s *sse) streamed(e events.Event, body *resultbody.Body) error {
	data, err := e.JSON()
	if err == nil {
		err = body.Write(append(frameHead(e, ""), data...), s.Write)
	}
	if err != nil {
		return err
	}
	return s.send([]byte("\n\n"))
}

// frameHead returns what precedes an event's data.
func frameHead(e events.Event, extra string) []byte {
	head := make([]byte, 0, 128)
	head = strconv.AppendInt(append(head, "id: "...), int64(e.Seq), 10)
	head = append(append(append(head, "\nevent: "...), e.Name...), '\n')
	return append(append(head, extra...), "data: "...)
}

func (s *sse) frame(e events.Event, extra string) error {
	if err := s.Write(frameHead(e, extra)); err != nil {
		return err
	}
	for piece, err := range e.Pieces() {
		if err == nil {
			err = s.Write(piece)
		}
		if err != nil {
			return err
		}
	}
	return s.send([]byte("\n\n"))
}

// comment sends an SSE comment as a keep-alive.
func (s *sse) comment() error { return s.send([]byte(": keepalive\n\n")) }

func (s *sse) send(b []byte) error {
	err := s.Send(b)
	s.lastWrite = time.Now()
	return err
}
