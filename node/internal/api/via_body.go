package api

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"time"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/apiwire"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
	"github.com/aquifer-fleet/aquifer/node/internal/web/upload"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// receiveViaBody reads the body of a request to a named route into q, or returns it as an upload. Errors are faults.
func (h *handler) receiveViaBody(w http.ResponseWriter, r *http.Request, route *routing.Route, q *job.Request) (_ *upload.Body, err error) {
	if r.Body == http.NoBody {
		return nil, nil
	}
	limit := route.StreamsAbove(q, r.Header)
	_, fromNode := cluster.HopOf(r) // that node has decided to keep the body
	switch {
	case limit == 0 || fromNode:
	case r.ContentLength > limit:
		return upload.New(w, r, nil), nil
	case r.ContentLength < 0:
		from := &startReader{body: r.Body, left: limit + 1}
		if !route.MayAddressModel(q) {
			from.until = time.Now().Add(slowBodyTime)
		}
		start, err := h.readStart(w, r, from)
		if from.cut && err == nil {
			return upload.New(w, r, start), nil
		}
		q.Body = start
		return nil, err
	}
	q.Body, err = h.readViaBody(w, r, route)
	return nil, err
}

// slowBodyTime is when a plain body of unknown length starts to stream although it is still small. A live log would otherwise
// not reach its backend.
const slowBodyTime = 10 * time.Second

// startReader reads a body until that has proved too large or too slow to keep.
type startReader struct {
	body  io.Reader
	left  int64
	until time.Time // zero for no limit
	cut   bool
}

func (s *startReader) Read(p []byte) (int, error) {
	n, err := s.body.Read(p[:min(int64(len(p)), s.left)])
	s.left -= int64(n)
	late := !s.until.IsZero() && time.Now().After(s.until)
	slow := late && err == nil
	if s.left == 0 || slow {
		s.cut = true
		return n, io.EOF
	}
	return n, err
}

// readStart returns the start of a request's body. Errors are faults.
func (h *handler) readStart(w http.ResponseWriter, r *http.Request, from *startReader) ([]byte, error) {
	start := h.buffer()
	defer h.release(start)
	limited := *r
	limited.Body = io.NopCloser(from)
	if err := h.readRawBody(w, &limited, start, 0); err != nil {
		return nil, err
	}
	return bytes.Clone(*start), nil
}

// uploadFault converts the result of upload.Body.Finish, which may be nil.
func uploadFault(err error) error {
	if err == nil {
		return nil
	}
	return fault.New(fault.Invalid, "the body must arrive whole and without a pause of a minute: %v", err)
}

// readViaBody returns the body of a request to a named route. Errors are faults.
//
// A large body of known length stays unread until the node has memory for it. An SDK would give up after a few rejections.
func (h *handler) readViaBody(w http.ResponseWriter, r *http.Request, route *routing.Route) ([]byte, error) {
	var body *[]byte
	size, limit := r.ContentLength, route.MaxBodyBytes
	needsMemory := size > maxPooledBufferBytes && (limit == 0 || size <= limit)
	if h.AwaitMemory != nil && needsMemory {
		ctx, cancel := context.WithTimeout(r.Context(), route.MaxWait)
		defer cancel()
		if err := h.AwaitMemory(ctx, size+1); err != nil {
			return nil, err
		}
		body = new(make([]byte, 0, size+1)) // the last read needs a byte to detect the end
	} else {
		body = h.buffer()
	}
	defer h.release(body)
	if err := h.readRawBody(w, r, body, limit); err != nil {
		if e := apiwire.AsFault(err); e.Kind == fault.TooLarge {
			e.Detail += "; set max_body on the route to allow more"
		}
		return nil, err
	}
	if cap(*body) > maxPooledBufferBytes { // release does not reuse it
		return *body, nil
	}
	return bytes.Clone(*body), nil
}
