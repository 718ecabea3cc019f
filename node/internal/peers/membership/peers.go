package membership

import "context"

// PeerIDs returns the IDs of the other members.
func (c *Cluster) PeerIDs() []string { return c.forwarder.PeerIDs() }

// Post sends a signed JSON request to one member and returns the body of its 200 response.
func (c *Cluster) Post(ctx context.Context, id, path string, body []byte) ([]byte, error) {
	return c.forwarder.Post(ctx, id, path, body)
}
