package api

import (
	"context"
	"net/http"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// webhookControl changes the webhook deliveries of this node.
type webhookControl interface {
	Drop(ctx context.Context, id job.ID) error
	Redeliver(ctx context.Context, id job.ID, edit func(*job.Request) error) error
	// Lock keeps a job from returning to its owner before its redrive has marked it.
	Lock(ctx context.Context, id job.ID) (unlock func())
}

// webhookChange is the response to a webhook's redrive or cancellation.
type webhookChange struct {
	JobID   string `json:"job_id"`
	Webhook struct {
		State job.WebhookState `json:"state"`
	} `json:"webhook"`
	// HeadersReplaced confirms that the redelivery has new headers.
	HeadersReplaced bool `json:"headers_replaced,omitzero"`
}

// dropWebhook serves POST /jobs/{id}/webhook/cancel, which fails a pending delivery.
func (h lookup) dropWebhook(w http.ResponseWriter, r *http.Request) int {
	id, err := idOf(r)
	if err != nil {
		return h.fail(w, r, err)
	}
	if err = h.checkWebhookState(r, id); err == nil {
		err = h.Webhooks.Drop(r.Context(), id)
	}
	if err != nil {
		return h.forwardJobLookup(w, r, id, err)
	}
	body := webhookChange{JobID: id.String()}
	body.Webhook.State = job.WebhookFailed
	return writeJSON(w, http.StatusOK, body)
}

// checkWebhookState returns NotFound if a filter has selected the job for a state that its webhook does not have on this node. The
// search then continues, because two nodes may have the job, as redrivenPath explains, and only one of them redelivers it.
func (h *handler) checkWebhookState(r *http.Request, id job.ID) error {
	want := job.WebhookState(r.URL.Query().Get("webhook"))
	if want == "" {
		return nil
	}
	s, err := h.Jobs.Get(r.Context(), id)
	if err == nil && s.Webhook.Phase() != want {
		return fault.New(fault.NotFound, "job not found")
	}
	return err
}

// redeliver serves POST /jobs/{id}/webhook/redrive, which queues a finished job's webhook now.
func (h *handler) redeliver(w http.ResponseWriter, r *http.Request) int {
	d, err := h.readRedelivery(w, r)
	if err != nil {
		return h.fail(w, r, err)
	}
	return h.withSecondLookup(d.redeliver)(w, r)
}

func (h *handler) readRedelivery(w http.ResponseWriter, r *http.Request) (redriveRequest, error) {
	d, err := h.readRedrive(w, r)
	if err == nil && len(d.changes.Headers) > 0 {
		err = fault.New(fault.Invalid, "headers must be absent, because a redelivery sends only webhook_headers, got %q", d.changes.Headers[0].Name)
	}
	return d, err
}

// redeliver redelivers the webhook of the job in the request's path, on this node or on the one that has the job.
func (d redriveRequest) redeliver(h lookup, w http.ResponseWriter, r *http.Request) int {
	id, err := idOf(r)
	if err != nil {
		return h.fail(w, r, err)
	}
	switch err = h.checkWebhookState(r, id); {
	case err != nil:
	case d.host != "":
		err = h.Webhooks.Redeliver(r.Context(), id, d.setSessionHost)
	case d.changes.Empty():
		err = h.Webhooks.Redeliver(r.Context(), id, nil)
	default:
		err = h.Webhooks.Redeliver(r.Context(), id, d.editWebhook)
	}
	if err != nil {
		return h.forwardJobLookup(w, d.forPeer(r), id, err)
	}
	body := webhookChange{JobID: id.String(), HeadersReplaced: !d.changes.Empty()}
	body.Webhook.State = job.WebhookPending
	return writeJSON(w, http.StatusAccepted, body)
}

func (d redriveRequest) editWebhook(q *job.Request) error {
	if err := d.changes.Apply(q); err != nil || d.confine == nil || q.Route != "" {
		return err
	}
	return d.confine(q)
}

// redeliverByFilter serves POST /webhooks/redrive, which redelivers the webhooks of one page of jobs. It stops at a rejection as
// redriveByFilter does. A delivery in flight counts as one if it would miss the new headers.
func (h *handler) redeliverByFilter(w http.ResponseWriter, r *http.Request) int {
	d, err := h.readRedelivery(w, r)
	if err != nil {
		return h.fail(w, r, err)
	}
	filter, err := h.redeliveryFilterOf(r, d.changes)
	if err != nil {
		return h.fail(w, r, err)
	}
	serve := func(w http.ResponseWriter, r *http.Request, f jobFilter) int { return h.redeliverPage(w, r, f, d) }
	return h.applyChange(w, r, change{filter: filter, body: d.raw, empty: changePage{Queued: []string{}}, serve: serve})
}

func (h *handler) redeliverPage(w http.ResponseWriter, r *http.Request, filter jobFilter, d redriveRequest) int {
	found, err := h.selectJobs(r.Context(), filter)
	if err != nil {
		return h.fail(w, r, err)
	}
	queued, kept := []string{}, 0
	var oldest int64
	for _, j := range h.notRedelivered(r.Context(), found, filter.query.Webhook) {
		o := h.actOnJob(r, j.id, "webhook/redrive?webhook="+string(filter.query.Webhook), d.redeliver)
		switch missesHeaders := o.status == http.StatusConflict && !d.changes.Empty(); {
		case o.status == http.StatusAccepted:
			queued = append(queued, j.summary.JobID)
			oldest = earlier(oldest, j.summary.CreatedAt)
		case o.lacksCredentials():
			kept++
		case o.movedOn() && !missesHeaders:
		case len(queued) > 0:
			found.next = cursorAt(j.id)
			return writeJSON(w, http.StatusOK, changePage{Queued: queued, Kept: kept, OldestCreatedAt: oldest, pageEnd: found.end()})
		case missesHeaders:
			return h.fail(w, r, fault.New(fault.Unavailable, "the delivery of job %s is in flight with its old headers", j.id))
		default:
			return o.relay(w)
		}
	}
	return writeJSON(w, http.StatusOK, changePage{Queued: queued, Kept: kept, OldestCreatedAt: oldest, pageEnd: found.end()})
}

func (h *handler) redeliveryFilterOf(r *http.Request, changes job.HeaderChanges) (jobFilter, error) {
	params, err := paramsOf(r.URL.RawQuery, filterParams()...)
	switch state, receiver := job.WebhookState(params.Get("webhook")), params.Get("receiver"); {
	case err != nil:
		return jobFilter{}, err
	case state != job.WebhookPending && !state.Settled():
		return jobFilter{}, fault.New(fault.Invalid, "webhook must be rejected, failed, pending, delivered or skipped, got %q", state)
	case !changes.Empty() && (receiver == "" || receiver == anyReceiver):
		return jobFilter{}, fault.New(fault.Invalid, "receiver must be one host, so that no other gets the new webhook_headers, got %q", receiver)
	case state == job.WebhookPending && receiver == "":
		params.Set("receiver", anyReceiver)
	}
	return h.filterOf(params, maxLimit, fanout.Region)
}
