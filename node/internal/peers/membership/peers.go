package membership

import (
	"context"

	"github.com/aquifer-fleet/aquifer/cluster"
)

// PeerIDs returns the IDs of the other members.
func (c *Cluster) PeerIDs() []string { return c.forwarder.PeerIDs() }

// Post sends a signed JSON request to one member and returns the body of its 200 response.
func (c *Cluster) Post(ctx context.Context, id, path string, body []byte) ([]byte, error) {
	return c.forwarder.Post(ctx, id, path, body)
}

// PostTo is Post for a node that may be missing from the member list.
func (c *Cluster) PostTo(ctx context.Context, m cluster.Member, path string, body []byte) ([]byte, error) {
	return c.forwarder.PostTo(ctx, m, path, body)
}
