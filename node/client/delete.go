package client

import (
	"context"
	"iter"
	"net/http"
)

// Delete deletes a finished job with its result and its credentials on all nodes, and frees its idempotency key. The
// error is a fault of kind Conflict if the job has work left or belongs to a batch, and of kind Unavailable if a copy
// may remain.
func (c *Client) Delete(ctx context.Context, id string) error {
	_, err := c.call(ctx, request{method: http.MethodDelete, path: pathOf(id)}, &struct{}{})
	return err
}

// DeleteMatching deletes the finished jobs that match q as the caller iterates, and yields their IDs. Errors are as
// for CancelMatching.
func (c *Client) DeleteMatching(ctx context.Context, q Query) iter.Seq2[string, error] {
	deletion := request{method: http.MethodDelete, path: "/jobs", query: q.params()}
	if q.All {
		deletion.query.Set("all", "true")
	}
	return paginate(ctx, c, deletion, q, func(p page) []string { return p.Deleted })
}
