package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/client"
)

// testJob is a job from the client's point of view.
type testJob struct {
	client.Submission
	id        string // empty until acknowledged
	duplicate bool   // the acknowledgement reported a duplicate
	seen      bool   // a stream has delivered the final event
}

// newTestJob returns a job for the world's target. The paths /fast, /slow and /flaky select the behaviour of the target and the
// receiver.
func newTestJob(w *world, user, key, path, hook string) *testJob {
	return &testJob{
		UserID: user, IdempotentKey: key, Method: http.MethodPost, URL: w.target.URL + path, WebhookURL: w.receiver.URL + hook,
		Body: []byte("the body of " + user + " " + key),
	}
}

// submit submits the job until a node acknowledges it. It retries while the node is down or temporarily rejects jobs.
func (o *testJob) submit(ctx context.Context, c *client.Client) error {
	for {
		r, err := c.Submit(ctx, o.Submission)
		if err == nil {
			o.id, o.duplicate = r.JobID, r.Duplicate
			if r.PayloadMismatch {
				return fmt.Errorf("job %s of key %s has another payload", r.JobID, o.IdempotentKey)
			}
			return nil
		}
		var refused *client.Error
		if errors.As(err, &refused) && refused.Status != http.StatusTooManyRequests && refused.Status != http.StatusServiceUnavailable {
			return err
		}
		if err := pause(ctx, 10*time.Millisecond); err != nil {
			return err
		}
	}
}

// watch streams the job until it finishes. It retries if the node dies before responding.
func (o *testJob) watch(ctx context.Context, c *client.Client) error {
	for {
		err := o.follow(ctx, c)
		var refused *client.Error
		if err == nil || errors.As(err, &refused) || ctx.Err() != nil {
			return err
		}
	}
}

func (o *testJob) follow(ctx context.Context, c *client.Client) error {
	for e, err := range c.Watch(ctx, o.id, "") {
		if err != nil {
			return err
		}
		o.seen = o.seen || e.Terminal()
	}
	return nil
}

// pause waits for d or until ctx ends.
func pause(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// settle waits until the job and its webhook delivery have finished, and returns the job. It returns the zero Job if the node does not
// have it.
func (o *testJob) settle(t *testing.T, c *client.Client, limit time.Duration) (j client.Job) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	var err error
	what := func() string { return fmt.Sprintf("%s is %+v (%v)", o.IdempotentKey, j, err) }
	eventually(t, limit, what, func() bool {
		j, err = c.Get(ctx, o.id)
		var refused *client.Error
		if errors.As(err, &refused) && refused.Status == http.StatusNotFound {
			return true
		}
		return err == nil && j.Status.Ended() && j.Webhook.State.Settled()
	})
	return j
}
