package relay

import (
	"bytes"
	"context"
	"io"
	"math"
	"net/http"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/network/httpcopy"
	"github.com/aquifer-fleet/aquifer/internal/provider/llm"
	"github.com/aquifer-fleet/aquifer/node/internal/dispatch/sink"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/resultbody"
	"github.com/aquifer-fleet/aquifer/node/internal/worker"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// wholeTimeout is how long a client may take to read a response that has ended. It allows 16 MiB at 56 kB/s.
const wholeTimeout = 5 * time.Minute

// Response is a target's response on its way to a client. Its headers must not be modified.
type Response struct {
	// Attempt is the number of the attempt that got the response, or 0 if the node keeps no job.
	Attempt int
	Status  int
	// Header and Trailer may include hop-by-hop headers.
	Header, Trailer http.Header
	Body            []byte
	// Stream is set instead of Body and Trailer if the body is still arriving.
	Stream *Stream
	// Socket is the target's connection after a WebSocket handshake.
	Socket io.ReadWriteCloser
	// Standing is the open body of a standing stream.
	Standing io.ReadCloser
	// Payload is set instead of Body for a large response from the job store.
	Payload *resultbody.Body

	lender *sink.Attempt // if set, Write frees Body
}

// isFinal reports whether an attempt has got a complete response that is not retried.
func isFinal(a *worker.Answer) bool { return a.Tried && a.Class == "" && a.RetryAt.IsZero() }

// takeResponse returns the response of an attempt that has ended, and moves the attempt's socket to it.
func takeResponse(a *worker.Answer) *Response {
	resp := &Response{
		Attempt: a.Attempt, Status: a.Status, Header: a.Header, Body: a.Body, Trailer: a.Trailer, Socket: a.Socket, Standing: a.Standing,
	}
	a.Socket, a.Standing = nil, nil
	return resp
}

// streamTo returns the response of an attempt that has become a stream, for one reader.
func (a *attempt) streamTo(reader *sink.Reader) *Response {
	h := a.head
	body := &Stream{Length: h.Length, TrailerNames: h.Trailers, reader: reader, attempt: a}
	return &Response{Attempt: h.Attempt, Status: h.Status, Header: h.Header, Stream: body}
}

// Close releases the response's stream or socket. Waiter.Leave calls it.
func (resp *Response) Close() {
	if resp.Stream != nil {
		resp.Stream.reader.Close()
	}
	closeSocket(resp.Socket)
	closeSocket(resp.Standing)
}

// closeSocket closes a socket, if there is one, in the background. Closing a TLS connection may block.
func closeSocket(socket io.Closer) {
	if socket != nil {
		go socket.Close()
	}
}

// Stream is the body of a response that is still arriving. One goroutine at a time may use it.
type Stream struct {
	// Length is the announced length of the body, or -1.
	Length int64
	// TrailerNames are the trailers that the target has announced.
	TrailerNames []string

	reader  *sink.Reader
	attempt *attempt
}

// Next implements httpcopy.Body.
func (s *Stream) Next(ctx context.Context) ([]byte, error) { return s.reader.Next(ctx) }

// Trailer implements httpcopy.Body.
func (s *Stream) Trailer() http.Header { return s.attempt.trailer }

// Stored returns the response that the job store has for a finished job, or nil if it has none or only a part.
// The caller must close its Payload.
func Stored(ctx context.Context, bodies *resultbody.Source, s job.Snapshot) (*Response, error) {
	s, payload, err := bodies.Open(ctx, s, math.MaxInt64)
	result := s.State.Result
	if err != nil || result == nil || result.Truncated || result.Partial {
		payload.Close()
		return nil, err
	}
	resp := &Response{Attempt: s.State.Tried, Status: result.Status, Header: make(http.Header), Payload: payload}
	for name, value := range result.Headers.All() {
		resp.Header[name] = []string{value}
	}
	if payload == nil {
		resp.Body = result.Body
	}
	return resp, nil
}

// Reader returns the body. A read waits for more until ctx ends, or a standing stream is closed.
func (resp *Response) Reader(ctx context.Context) io.Reader {
	switch {
	case resp.Standing != nil:
		return resp.Standing
	case resp.Payload != nil:
		return resp.Payload.Reader()
	case resp.Stream != nil:
		return &streamReader{ctx: ctx, stream: resp.Stream}
	}
	return bytes.NewReader(resp.Body)
}

// Length returns the size of the body, or -1 if that is unknown.
func (resp *Response) Length() int64 {
	switch {
	case resp.Standing != nil:
		return -1
	case resp.Payload != nil:
		return resp.Payload.Size()
	case resp.Stream != nil:
		return resp.Stream.Length
	}
	return int64(len(resp.Body))
}

type streamReader struct {
	ctx    context.Context
	stream *Stream
	rest   []byte
}

func (r *streamReader) Read(p []byte) (n int, err error) {
	if len(r.rest) == 0 {
		r.rest, err = r.stream.Next(r.ctx)
	}
	n = copy(p, r.rest)
	r.rest = r.rest[n:]
	return n, err
}

// IsNodeState reports whether a header describes the node that sends it, so that a target's must not be passed on.
func IsNodeState(name string) bool {
	return name == "X-Aqueduct-Node-State" || name == "X-Aquifer-Node-State"
}

// Write sends and flushes the response to r through out, which writes to w. The node's own headers win over the target's. Write
// aborts the connection after an error. For a WebSocket, it returns when the socket has ended.
func (resp *Response) Write(w http.ResponseWriter, r *http.Request, out *httpcopy.Writer) (err error) {
	header := w.Header()
	httpcopy.Header(header, resp.Header, func(name string) bool {
		_, ours := header[name]
		return ours || IsNodeState(name)
	})
	switch {
	case resp.Socket != nil:
		err = httpcopy.WebSocket(r.Context(), w, resp.Socket)
	case resp.Standing != nil:
		header.Set("X-Accel-Buffering", "no")
		defer context.AfterFunc(r.Context(), func() { _ = resp.Standing.Close() })()
		return out.Copy(&http.Response{StatusCode: resp.Status, ContentLength: -1, Body: resp.Standing})
	case resp.Payload != nil:
		body := io.NopCloser(resp.Payload.Reader())
		return out.Copy(&http.Response{StatusCode: resp.Status, ContentLength: resp.Payload.Size(), Body: body})
	case resp.Stream != nil:
		if llm.FormatOf(header) != llm.Document {
			header.Set("X-Accel-Buffering", "no") // nginx would otherwise delay the events until its buffer is full
		}
		out.LeaveDeadline = r.ProtoMajor == 1 && r.TLS == nil
		out.WriteHead(resp.Status, resp.Stream.Length, resp.Stream.TrailerNames)
		if err = out.Send(nil); err == nil {
			err = out.WriteBody(r.Context(), resp.Stream)
		}
		if err == nil {
			err = out.Send(nil)
		}
	case r.Method == http.MethodHead:
		header["Content-Length"] = resp.Header["Content-Length"]
		out.WriteHead(resp.Status, -1, nil)
	default:
		out.WriteHead(resp.Status, int64(len(resp.Body)), httpcopy.Names(resp.Trailer))
		out.End = time.Now().Add(wholeTimeout)
		err = out.Send(resp.Body)
		out.WriteTrailer(resp.Trailer)
		if err == nil && resp.lender != nil { // after an error, an HTTP/2 server may still be writing the body
			resp.Body = nil
			resp.lender.FreeBody()
		}
	}
	if err != nil {
		out.Abort()
	}
	return err
}
