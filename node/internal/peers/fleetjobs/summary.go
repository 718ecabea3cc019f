package fleetjobs

import (
	"context"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
	"github.com/aquifer-fleet/aquifer/node/internal/worker/progress"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// Summary is the JSON form of a job in a list. Times are Unix milliseconds.
type Summary struct {
	JobID             string      `json:"job_id"`
	Status            job.Status  `json:"status"`
	UserID            string      `json:"user_id"`
	IdempotentKey     string      `json:"idempotent_key,omitempty"` // absent if a migrated store had only its hash
	URL               string      `json:"url"`                      // empty for a pool job
	PoolID            string      `json:"pool_id,omitempty"`
	Method            string      `json:"method"`
	WebhookURL        string      `json:"webhook_url"`
	CreatedAt         int64       `json:"created_at"`
	ExecuteBefore     int64       `json:"execute_before"` // 0 if unset
	ExecuteAfter      int64       `json:"execute_after,omitempty"`
	OrderKey          string      `json:"order_key,omitempty"`
	Group             string      `json:"group,omitempty"`
	After             string      `json:"after,omitempty"`
	MaxRetries        int         `json:"max_retries"`
	WebhookMaxRetries *int        `json:"webhook_max_retries,omitempty"` // absent: the default
	TimeoutMS         *int64      `json:"timeout_ms,omitempty"`          // absent: the target's timeout applies
	Cost              float64     `json:"cost,omitzero"`                 // absent: 1, or the estimated tokens
	Priority          string      `json:"priority,omitempty"`            // absent: normal
	Reason            string      `json:"reason,omitempty"`              // why it failed
	RedriveOf         string      `json:"redrive_of,omitempty"`
	RedrivenAs        string      `json:"redriven_as,omitempty"`
	ResponseStatus    int         `json:"response_status,omitzero"` // of the latest attempt that has ended
	DurationMS        *int64      `json:"duration_ms,omitempty"`    // of that attempt
	Webhook           WebhookView `json:"webhook"`

	Route           string `json:"route,omitempty"`
	Model           string `json:"model,omitempty"`
	BatchID         string `json:"batch_id,omitempty"`         // of the batch whose line it runs
	RequestWithheld bool   `json:"request_withheld,omitempty"` // the job cannot be redriven

	RetriesFromTarget bool `json:"retries_from_target,omitzero"` // MaxRetries is that of the target's entry

	Progress progress.View `json:"progress,omitzero"`
	Region   string        `json:"region,omitzero"` // of the node that has the job; only in lists
}

// WebhookView is the JSON form of a job's webhook delivery.
type WebhookView struct {
	State       job.WebhookState `json:"state"`
	Attempts    int              `json:"attempts"`
	LastStatus  int              `json:"last_status"` // 0 if the last attempt got no response, or none was made
	LastError   job.ErrorClass   `json:"last_error,omitempty"`
	DeliveredAt int64            `json:"delivered_at,omitempty"`

	LastLocation string `json:"last_location,omitempty"` // of a redirect
}

func (s *Service) summaryOf(snap job.Snapshot) Summary {
	r := &snap.Job.Request
	v := Summary{
		JobID: snap.Job.ID.String(), Status: snap.State.Phase(), UserID: r.UserID, URL: job.RedactURL(r.URL),
		PoolID: r.PoolID, Method: r.Method, WebhookURL: r.ShownWebhookURL(), CreatedAt: snap.Job.CreatedAt,
		ExecuteBefore: r.ExecuteBefore, ExecuteAfter: r.ExecuteAfter, MaxRetries: r.MaxRetries,
		WebhookMaxRetries: r.WebhookMaxRetries, Cost: r.Cost, Reason: snap.State.Reason,
		Webhook: WebhookView{
			State: snap.Webhook.Phase(), Attempts: snap.Webhook.Attempts, LastStatus: snap.Webhook.LastStatus,
			LastError: snap.Webhook.LastError, LastLocation: snap.Webhook.LastLocation,
			DeliveredAt: snap.Webhook.DeliveredAt,
		},
	}
	v.IdempotentKey, v.OrderKey, v.ResponseStatus = shownKey(r), r.OrderKey, snap.State.LatestStatus()
	v.Group, v.After = r.Group, r.After
	v.Route, v.Model, v.RequestWithheld = r.Route, routing.ModelOf(r.Call), r.Withheld != nil
	if rules := s.cfg.Delivery.Of(snap.Job); rules.SetsRetries(snap.Job) {
		v.MaxRetries, v.RetriesFromTarget = rules.MaxRetries, true
	}
	if r.BatchLine != nil {
		v.BatchID = r.BatchLine.Batch
	}
	if r.TimeoutMS != job.UnsetTimeout {
		v.TimeoutMS = &r.TimeoutMS
	}
	if r.Priority != job.PriorityNormal {
		v.Priority = r.Priority.String()
	}
	if n := len(snap.State.Attempts); n > 0 {
		v.DurationMS = &snap.State.Attempts[n-1].DurationMS
	}
	if !snap.State.RedrivenAs.IsZero() {
		v.RedrivenAs = snap.State.RedrivenAs.String()
	}
	if !snap.Job.RedriveOf.IsZero() {
		v.RedriveOf = snap.Job.RedriveOf.String()
	}
	return v
}

// shownKey returns a request's idempotency key, or "" if only its hash is known or the client has sent none.
func shownKey(r *job.Request) string {
	if r.KeyHashed || r.Attached {
		return ""
	}
	return r.KeyName
}

// textBytes returns the size of the fields whose length a client chooses.
func (v *Summary) textBytes() int {
	return len(v.UserID) + len(v.IdempotentKey) + len(v.URL) + len(v.WebhookURL) + len(v.Method) + len(v.Model)
}

// progressOf returns the progress of a job, and the snapshot to which it applies.
func (s *Service) progressOf(ctx context.Context, snap job.Snapshot) (job.Snapshot, progress.View) {
	if s.cfg.Live == nil {
		return snap, progress.View{}
	}
	var live progress.Live
	if !snap.State.Phase().Ended() {
		live = s.cfg.Live(snap.Job)
		if snap.State.Open() && live.Attempt.Number == 0 { // the attempt may have ended since snap was read
			if later, err := s.cfg.Jobs.Get(ctx, snap.Job.ID); err == nil {
				snap = later
			}
		}
	}
	return snap, progress.Of(snap, live, time.Now())
}
