package membership

import (
	"context"
	"io"
	"net/http"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
)

const (
	// broadcastTimeout is the most that an unresponsive member adds to a request that is broadcast.
	broadcastTimeout = 500 * time.Millisecond
	// fetchTimeout is how long one member may take to serve a Fetch.
	fetchTimeout = 5 * time.Second
	// readyPollInterval is how often Fetch checks whether the member list is usable.
	readyPollInterval = 100 * time.Millisecond
)

// Broadcast repeats a client's request at every other member. Delivery is best effort.
func (c *Cluster) Broadcast(r *http.Request, body []byte) {
	c.forwarder.Broadcast(r, body, broadcastTimeout)
}

// Fetch waits until the node knows its cluster, and then reads path from the first member that serves it.
func (c *Cluster) Fetch(ctx context.Context, path string, read func(io.Reader) error) error {
	for c.Ready() != nil {
		if !ctxtime.Sleep(ctx, readyPollInterval) {
			return ctx.Err()
		}
	}
	return c.forwarder.Fetch(ctx, path, fetchTimeout, read)
}
