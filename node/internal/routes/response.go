package routes

import (
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/relay"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/worker"
)

// Response is a target's response on its way to the client. Its headers must not be modified.
type Response struct {
	Status int
	// Header and Trailer include hop-by-hop headers.
	Header, Trailer http.Header
	Body            []byte
	// Stream is set instead of Body and Trailer if the body is still arriving.
	Stream *Stream
	// Replayed marks a response that was read from the store.
	Replayed bool

	rejected bool // the node has given up on a throttled call, and keeps no job
}

// Stream is the body of a response that is still arriving. One goroutine at a time may use it.
type Stream struct {
	// Length is the announced length of the body, or -1.
	Length int64
	// TrailerNames are the trailers that the target has announced.
	TrailerNames []string

	waiter  *waiter
	body    *relay.Buffer
	trailer http.Header
	ended   chan struct{} // closed when the attempt has ended
}

// Next returns the next bytes, which are valid until the next call. It returns io.EOF after the whole body. After any other error
// the caller must abort the client's connection.
func (s *Stream) Next(ctx context.Context) ([]byte, error) { return s.body.Next(ctx) }

// Trailer returns the trailers. It may be called once Next has returned io.EOF.
func (s *Stream) Trailer() http.Header { return s.trailer }

var errBroken = errors.New("the target's response broke off")

func (s *Stream) end(a worker.Answer) {
	defer close(s.ended)
	if !a.Tried || a.Class != "" {
		s.body.End(errBroken)
		return
	}
	s.trailer = a.Trailer
	s.body.End(nil)
}

// hangUpGrace is how long an attempt may outlive its client. Some SDKs close the connection after the last event of a stream, just
// before the target ends the body, and that job should complete.
const hangUpGrace = 250 * time.Millisecond

// Close releases the response. If the body of an attached job is still arriving, Close cancels the job.
func (r *Response) Close(ctx context.Context) {
	s := r.Stream
	if s == nil {
		return
	}
	s.body.Close()
	if s.waiter.attached {
		select {
		case <-s.ended:
		case <-time.After(hangUpGrace):
			s.waiter.service.cancel(ctx, s.waiter.id, job.ReasonCancelled)
		}
	}
}

// TargetError reports that a job got no response that the node could relay.
type TargetError struct {
	Detail string
	// Class is the class of the last attempt's failure. It may be empty.
	Class job.ErrorClass
	// MaybeExecuted reports that the target may have executed the request.
	MaybeExecuted bool
}

func (e *TargetError) Error() string { return e.Detail }

func errTooLarge() error {
	return fault.New(fault.Conflict, "the job has run, but the node has not kept its whole response; see AQUIFER_RESULT_MAX_BYTES")
}

func errCancelled() error { return fault.New(fault.Conflict, "the job was cancelled") }

// failureOf returns the client's error for an attempt without a complete response.
func failureOf(a worker.Answer) error {
	switch {
	case !a.Tried:
		return fault.New(fault.Internal, "the attempt panicked")
	case a.Cancelled:
		return errCancelled()
	}
	return &TargetError{Detail: a.Reason(), Class: a.Class, MaybeExecuted: a.MaybeExecuted}
}

// storedResponse returns the outcome of a finished job.
func storedResponse(s job.Snapshot) (*Response, error) {
	result := s.State.Result
	switch {
	case s.State.Cancelled():
		return nil, errCancelled()
	case result == nil:
		e := &TargetError{Detail: s.State.Reason}
		for _, a := range s.State.Attempts {
			e.Class, e.MaybeExecuted = a.Error, e.MaybeExecuted || a.MaybeExecuted
		}
		return nil, e
	case result.Truncated || result.Partial:
		return nil, errTooLarge()
	}
	header := make(http.Header)
	for name, value := range result.Headers.All() {
		header[name] = []string{value}
	}
	return &Response{Status: result.Status, Header: header, Body: result.Body, Replayed: true}, nil
}
