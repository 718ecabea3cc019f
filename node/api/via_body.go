package api

import (
	"bytes"
	"context"
	"io"
	"net/http"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
	"github.com/aquifer-fleet/aquifer/node/internal/upload"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// receiveViaBody reads the body of a request to a named route into q, or returns it as an upload. Errors are faults.
func (h *handler) receiveViaBody(w http.ResponseWriter, r *http.Request, route *routing.Route, q *job.Request) (_ *upload.Body, err error) {
	limit := route.StreamsAbove(q, r.Header)
	_, fromNode := cluster.HopOf(r) // that node has decided to keep the body
	switch {
	case limit == 0 || fromNode:
	case r.ContentLength > limit:
		return upload.New(w, r, nil), nil
	case r.ContentLength < 0:
		start, err := h.readStart(w, r, limit+1)
		if int64(len(start)) > limit {
			return upload.New(w, r, start), nil
		}
		q.Body = start
		return nil, err
	}
	q.Body, err = h.readViaBody(w, r, route)
	return nil, err
}

// readStart returns up to size bytes of a request's body. Errors are faults.
func (h *handler) readStart(w http.ResponseWriter, r *http.Request, size int64) ([]byte, error) {
	start := h.buffer()
	defer h.release(start)
	limited := *r
	limited.Body = io.NopCloser(io.LimitReader(r.Body, size))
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
	if h.AwaitMemory != nil && size > maxPooledBufferBytes && (limit == 0 || size <= limit) {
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
		if e := asFault(err); e.Kind == fault.TooLarge {
			e.Detail += "; set max_body on the route to allow more"
		}
		return nil, err
	}
	if cap(*body) > maxPooledBufferBytes { // release does not reuse it
		return *body, nil
	}
	return bytes.Clone(*body), nil
}
