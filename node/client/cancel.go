package client

import (
	"context"
	"net/http"
)

// Cancel ends an unfinished job and returns it, with the status job.Failed and the reason job.ReasonCancelled. A waiting job never
// starts, and an open attempt is cut. Cancelling a job again has the same result, so a caller may retry after any error. For a job
// that has finished in another way, the error is a fault of kind Conflict.
func (c *Client) Cancel(ctx context.Context, id string) (Job, error) {
	return fetch[Job](ctx, c, request{method: http.MethodPost, path: pathOf(id) + "/cancel"})
}
