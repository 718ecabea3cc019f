package client

import (
	"context"
	"iter"
	"net/http"
)

// CancelWebhook drops a job's pending webhook, which becomes failed. It returns a Conflict fault if the webhook has not begun, or has
// ended in another way.
func (c *Client) CancelWebhook(ctx context.Context, id string) error {
	_, err := c.call(ctx, request{method: http.MethodPost, path: pathOf(id) + "/webhook/cancel"}, &struct{}{})
	return err
}

// RedriveWebhookWith is RedriveWebhook with headers that replace the webhook's headers of the same names.
func (c *Client) RedriveWebhookWith(ctx context.Context, id string, headers map[string]string) error {
	body := HeaderChanges{WebhookHeaders: headers}.body()
	redrive := request{method: http.MethodPost, path: pathOf(id) + "/webhook/redrive", body: body}
	_, err := c.call(ctx, redrive, &struct{}{})
	return err
}

// RedriveWebhookTo is RedriveWebhook for a job that delivers to a session at a route. It sets the session's host.
func (c *Client) RedriveWebhookTo(ctx context.Context, id, host string) error {
	body := map[string]string{"host": host}
	redrive := request{method: http.MethodPost, path: pathOf(id) + "/webhook/redrive", body: body}
	_, err := c.call(ctx, redrive, &struct{}{})
	return err
}

// RedriveWebhooks redelivers the webhooks of the jobs that match q as the caller iterates, and yields the jobs' IDs. It reruns no job.
// It requires q.Webhook, and with headers also q.Receiver. Errors are as for CancelMatching.
func (c *Client) RedriveWebhooks(ctx context.Context, q Query, headers map[string]string) iter.Seq2[string, error] {
	body := HeaderChanges{WebhookHeaders: headers}.body()
	redrive := request{method: http.MethodPost, path: "/webhooks/redrive", query: q.params(), body: body}
	return paginate(ctx, c, redrive, q, func(p page) []string { return p.Queued })
}
