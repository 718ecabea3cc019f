package client

import (
	"context"
	"encoding/json/jsontext"
	"net/http"
)

// SubmitJSON is like Submit for a job that is already encoded as the JSON body of POST /jobs.
func (c *Client) SubmitJSON(ctx context.Context, submission []byte) (Receipt, error) {
	return c.receipt(ctx, request{
		method: http.MethodPost, path: "/jobs", body: jsontext.Value(submission),
		header: http.Header{"Idempotency-Key": nil}, // see Submit
	})
}
