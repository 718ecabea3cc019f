package membership

import (
	"context"
	"io"
	"net/http"
	"time"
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
	poll := time.NewTicker(readyPollInterval)
	defer poll.Stop()
	for c.Ready() != nil {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-poll.C:
		}
	}
	return c.forwarder.Fetch(ctx, path, fetchTimeout, read)
}
