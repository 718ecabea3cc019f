package adapterhost

import (
	"context"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/caller"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

const (
	// maxWait is how long a notification waits for its body.
	maxWait = 2 * 365 * 24 * time.Hour
	// keepSent is how long a notification stays listed after its delivery.
	keepSent   = time.Minute
	outboxPage = 256
)

// Outbox implements adapter.Outbox.
type Outbox struct {
	Store store.Store
	// Delayer is nil if the store has no delayed jobs. Delayed counts them.
	Delayer store.Delayer
	Delayed *atomic.Int64
	IDs     job.IDs
	// Finish ends a job if it is waiting.
	Finish func(ctx context.Context, id job.ID, end job.End) error
}

// Add implements adapter.Outbox.
func (o Outbox) Add(ctx context.Context, key, url string, headers []job.Header) error {
	if o.Delayer == nil {
		return fault.New(fault.Invalid, "notifications need a store that implements store.Delayer")
	}
	now := time.Now()
	id, err := o.IDs.New(now)
	if err != nil {
		return err
	}
	deadline := now.Add(maxWait).UnixMilli() // it ends the job just before it would be sent
	confined := caller.User(ctx) != ""
	j := &job.Job{ID: id, CreatedAt: now.UnixMilli(), Deadline: deadline, Request: job.Request{
		UserID: job.NotificationUser, KeyName: key, Method: http.MethodGet, URL: "http://unsent.invalid/",
		ExecuteAfter: deadline + 1, WebhookURL: url, WebhookHeaders: headers, Confined: confined, PublicOnly: confined,
	}}
	o.Delayed.Add(1)
	got, err := o.Delayer.InsertDelayed(context.WithoutCancel(ctx), j, j.Request.ExecuteAfter, store.Sync)
	if err != nil || got.Holder != nil {
		o.Delayed.Add(-1)
	}
	if err != nil {
		return fault.Wrap(fault.Unavailable, err, "the node cannot store the notification now")
	}
	return nil
}

// Waiting implements adapter.Outbox.
func (o Outbox) Waiting(ctx context.Context) (map[string]string, error) {
	keys := make(map[string]string)
	for q := (store.Query{UserID: job.NotificationUser, Status: job.Queued, Limit: outboxPage}); ; {
		page, err := o.Store.List(ctx, q)
		if err != nil {
			return nil, err
		}
		for _, s := range page.Jobs {
			keys[s.Job.ID.String()] = s.Job.Request.KeyName
		}
		if q.Before = page.Next; q.Before.IsZero() {
			return keys, nil
		}
	}
}

// Send implements adapter.Outbox.
func (o Outbox) Send(ctx context.Context, id string, body []byte) error {
	parsed, err := job.ParseID(id)
	if err != nil {
		return err
	}
	return o.Finish(ctx, parsed, job.End{
		Status: job.Completed, At: time.Now().UnixMilli(), Keep: keepSent.Milliseconds(),
		Result: &job.Result{Status: http.StatusOK, ContentType: "application/json", Body: body},
	})
}
