package membership

import (
	"context"
	"io"
	"slices"

	"github.com/aquifer-fleet/aquifer/cluster"
)

// PeerIDs returns the IDs of the other members.
func (c *Cluster) PeerIDs() []string { return c.forwarder.PeerIDs() }

// Vanished returns the IDs of the former members that have dropped out unannounced, and may be running.
func (c *Cluster) Vanished() []string {
	return slices.DeleteFunc(c.forwarder.Vanished(), c.cfg.Census.Dead)
}

// Get sends a signed GET to one member, and returns the result of read for the response.
func (c *Cluster) Get(ctx context.Context, id, path string, read func(status int, body io.Reader) error) error {
	return c.forwarder.Get(ctx, id, path, read)
}

// PostAndRead is Get for a POST with a JSON body.
func (c *Cluster) PostAndRead(ctx context.Context, id, path string, body []byte, read func(int, io.Reader) error) error {
	return c.forwarder.PostAndRead(ctx, id, path, body, read)
}

// Post sends a signed JSON request to one member and returns the body of its 200 response.
func (c *Cluster) Post(ctx context.Context, id, path string, body []byte) ([]byte, error) {
	return c.forwarder.Post(ctx, id, path, body)
}

// PostTo is Post for a node that may be missing from the member list.
func (c *Cluster) PostTo(ctx context.Context, m cluster.Member, path string, body []byte) ([]byte, error) {
	return c.forwarder.PostTo(ctx, m, path, body)
}

// StreamTo is PostTo for a response of any length.
func (c *Cluster) StreamTo(ctx context.Context, m cluster.Member, path string, body []byte, read func(io.Reader) error) error {
	return c.forwarder.StreamTo(ctx, m, path, body, read)
}

// Open is Post for a response that may last as long as a call.
func (c *Cluster) Open(ctx context.Context, id, path string, body []byte) (io.ReadCloser, error) {
	return c.forwarder.Open(ctx, id, path, body)
}

// Responds reports whether a node is a member, and has no overdue probe.
func (c *Cluster) Responds(id string) bool { return c.forwarder.Responds(id) }

// Members returns all members. The caller must not change them.
func (c *Cluster) Members() []cluster.Member { return c.source.view.Roster().Members }
