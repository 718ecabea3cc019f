package api

import (
	"context"
	"net/http"
	"strconv"

	"github.com/aquifer-fleet/aquifer/node/job"
)

// followMoved continues an event stream with that of the node to which its job has moved, because a client of POST /proxy may be
// unable to reconnect. lastID is that of the last event sent, or "". After a failure, the stream just ends.
func (h *handler) followMoved(client context.Context, out *sse, id job.ID, lastID string, observe bool) {
	ctx, cancel := context.WithCancel(context.Background()) // the client's request may have made its one hop
	defer cancel()
	defer context.AfterFunc(client, cancel)()
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, "/jobs/"+id.String()+"/stream?observe="+strconv.FormatBool(observe), http.NoBody)
	if err != nil {
		return
	}
	r.Header.Set("Last-Event-ID", lastID)
	r.SetPathValue("id", id.String())
	tail := &streamTail{out: out, header: make(http.Header)}
	if h.Cluster == nil || h.Cluster.ToHolder(tail, r, id) == 0 {
		h.inOtherRegion(tail, r)
	}
}

// streamTail is an http.ResponseWriter that appends the body of a 200 response to an open stream.
type streamTail struct {
	out    *sse
	header http.Header
	status int
}

func (t *streamTail) Header() http.Header    { return t.header }
func (t *streamTail) WriteHeader(status int) { t.status = status }
func (t *streamTail) Flush()                 {}

func (t *streamTail) Write(p []byte) (int, error) {
	if t.status != http.StatusOK {
		return len(p), nil
	}
	return len(p), t.out.send(p)
}
