package agentrpc

import (
	"bytes"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"mime"
	"net/http"
	"strconv"
	"time"

	"github.com/aquifer-fleet/aquifer/node/adapter"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/bodymem"
)

const (
	// envelopeBytes is the room for the JSON-RPC envelope around a job of the maximum size.
	envelopeBytes = 64 << 10
	// ioTimeout limits the time to read a request body, and the time of each write to the client.
	ioTimeout = time.Minute
)

// Endpoint is an http.Handler that checks a JSON-RPC request and reads its body before it calls Serve.
type Endpoint struct {
	Host adapter.Host
	// Serve handles a request that has passed the checks. r.Body yields body, and w implements http.Flusher.
	Serve func(w http.ResponseWriter, r *http.Request, body []byte)
}

// ServeHTTP implements http.Handler.
func (e Endpoint) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	rc := http.NewResponseController(w)
	_ = rc.SetReadDeadline(time.Now().Add(ioTimeout)) // an in-process request has no deadlines and needs none
	if mediaType, _, _ := mime.ParseMediaType(r.Header.Get("Content-Type")); mediaType != "application/json" {
		reject(w, http.StatusUnsupportedMediaType, Problem{Message: fmt.Sprintf("Content-Type must be application/json, got %q", r.Header.Get("Content-Type"))})
		return
	}
	if e.Host.MaxBodyBytes > 0 {
		r.Body = http.MaxBytesReader(w, r.Body, e.Host.MaxBodyBytes+envelopeBytes)
	}
	memory := bodymem.Account{Budget: e.Host.Memory}
	defer memory.Close()
	body, err := memory.ReadAll(r.Body)
	if err == nil {
		err = Admit(&memory, body)
	}
	if err != nil {
		rejectBody(w, err)
		return
	}
	_ = rc.SetReadDeadline(time.Time{})
	r.Body = io.NopCloser(bytes.NewReader(body))
	e.Serve(streamWriter{w, rc}, r, body)
}

// rejectBody responds to a request whose body has not been read or not been admitted.
func rejectBody(w http.ResponseWriter, err error) {
	switch large, ok := errors.AsType[*http.MaxBytesError](err); {
	case ok:
		reject(w, http.StatusRequestEntityTooLarge, Problem{Message: fmt.Sprintf("the body must not be larger than %d bytes", large.Limit)})
	case fault.Is(err, fault.TooLarge):
		reject(w, http.StatusRequestEntityTooLarge, ProblemOf(err))
	case fault.Is(err, fault.Overloaded):
		problem := ProblemOf(err)
		w.Header().Set("Retry-After", strconv.FormatInt(problem.RetryAfterSeconds, 10))
		reject(w, http.StatusTooManyRequests, problem)
	default:
		reject(w, http.StatusBadRequest, Problem{Message: "the body could not be read"})
	}
}

func reject(w http.ResponseWriter, status int, problem Problem) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.MarshalWrite(w, problem) // the client is gone if the write fails
}

// streamWriter disconnects a client that stops reading. The SDKs set no deadlines themselves.
type streamWriter struct {
	http.ResponseWriter
	rc *http.ResponseController
}

// Write implements http.ResponseWriter.
func (s streamWriter) Write(p []byte) (int, error) {
	defer s.limit()()
	return s.ResponseWriter.Write(p)
}

// Flush implements http.Flusher.
func (s streamWriter) Flush() {
	defer s.limit()()
	_ = s.rc.Flush() // the next Write reports the error
}

// limit sets the write deadline and returns a function that clears the deadline. HTTP/2 would otherwise reset an idle stream.
func (s streamWriter) limit() (clearDeadline func()) {
	_ = s.rc.SetWriteDeadline(time.Now().Add(ioTimeout))
	return func() { _ = s.rc.SetWriteDeadline(time.Time{}) }
}
