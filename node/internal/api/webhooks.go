package api

import (
	"net/http"

	"github.com/aquifer-fleet/aquifer/node/internal/apiwire"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/operations"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/fleetjobs"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// webhookChange is the response to a webhook's redrive or cancellation.
type webhookChange struct {
	JobID   string `json:"job_id"`
	Webhook struct {
		State job.WebhookState `json:"state"`
	} `json:"webhook"`
	// HeadersReplaced confirms that the redelivery has new headers.
	HeadersReplaced bool `json:"headers_replaced,omitzero"`
}

// selectedState returns the webhook state for which a peer's filter has selected a job, or "".
func selectedState(r *http.Request) job.WebhookState {
	return job.WebhookState(r.URL.Query().Get("webhook"))
}

// dropWebhook serves POST /jobs/{id}/webhook/cancel, which fails a pending delivery.
func (h *handler) dropWebhook(w http.ResponseWriter, r *http.Request, id job.ID) int {
	var reply *fleetjobs.Reply
	err := h.endWork(r, id, operations.DropWebhooks, func() (err error) {
		reply, err = h.jobs.DropWebhook(r.Context(), originOf(r), id, selectedState(r))
		return err
	})
	body := webhookChange{JobID: id.String()}
	body.Webhook.State = job.WebhookFailed
	return h.respond(w, r, reply, err, func() int { return writeJSON(w, http.StatusOK, body) })
}

// redeliver serves POST /jobs/{id}/webhook/redrive, which queues a finished job's webhook now.
func (h *handler) redeliver(w http.ResponseWriter, r *http.Request, id job.ID) int {
	o, err := h.readRedrive(w, r, fleetjobs.ParseJobRedelivery)
	if err != nil {
		return h.fail(w, r, err)
	}
	reply, err := h.jobs.RedeliverJob(r.Context(), originOf(r), id, selectedState(r), o)
	body := webhookChange{JobID: id.String(), HeadersReplaced: o.ReplacesHeaders()}
	body.Webhook.State = job.WebhookPending
	return h.respond(w, r, reply, err, func() int { return writeJSON(w, http.StatusAccepted, body) })
}

// redeliverByFilter serves POST /webhooks/redrive, which redelivers the webhooks of one page of jobs.
func (h *handler) redeliverByFilter(w http.ResponseWriter, r *http.Request) int {
	o, err := h.readRedrive(w, r, fleetjobs.ParseRedelivery)
	if err != nil {
		return h.fail(w, r, err)
	}
	params, err := apiwire.ParseParams(r.URL.RawQuery, fleetjobs.FilterParams()...)
	if err != nil {
		return h.fail(w, r, err)
	}
	filter, err := fleetjobs.RedeliveryFilter(params, o)
	if err != nil {
		return h.fail(w, r, err)
	}
	page, err := h.jobs.Redeliver(r.Context(), originOf(r), filter, o)
	return h.writeChange(w, r, page, err)
}
