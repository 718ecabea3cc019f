package api

import (
	"bytes"
	"context"
	"net/http"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
)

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
