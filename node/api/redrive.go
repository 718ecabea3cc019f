package api

import (
	"net/http"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// idOf returns the job ID in the request's path. A malformed ID is NotFound.
func idOf(r *http.Request) (job.ID, error) {
	id, err := job.ParseID(r.PathValue("id"))
	if err != nil {
		return id, fault.New(fault.NotFound, "job not found")
	}
	return id, nil
}

// redrive serves POST /jobs/{id}/redrive, which runs a finished job again as a new job.
func (h *handler) redrive(w http.ResponseWriter, r *http.Request) int {
	d, err := h.readRedrive(w, r)
	if err != nil {
		return h.fail(w, r, err)
	}
	return h.withSecondLookup(d.serve)(w, r)
}

// serve redrives the job in the request's path, on this node or on the one that has the job.
func (d redriveRequest) serve(h lookup, w http.ResponseWriter, r *http.Request) int {
	id, err := idOf(r)
	if err != nil {
		return h.fail(w, r, err)
	}
	got, err := d.submit(r.Context(), h.Intake, id)
	if err != nil {
		setLoad(w.Header(), got.Load)
		return h.forwardJobLookup(w, d.forPeer(r), id, err)
	}
	return h.accepted(w, r, got)
}

// redelivery is the response to a webhook redrive.
type redelivery struct {
	JobID   string `json:"job_id"`
	Webhook struct {
		State job.WebhookState `json:"state"`
	} `json:"webhook"`
}

// redeliver serves POST /jobs/{id}/webhook/redrive, which makes a finished job's webhook pending again.
func (h lookup) redeliver(w http.ResponseWriter, r *http.Request) int {
	if err := h.drainingFault(); err != nil {
		return h.fail(w, r, err)
	}
	id, err := idOf(r)
	if err != nil {
		return h.fail(w, r, err)
	}
	if err := h.Intake.Redeliver(r.Context(), id); err != nil {
		return h.forwardJobLookup(w, r, id, err)
	}
	body := redelivery{JobID: id.String()}
	body.Webhook.State = job.WebhookPending
	return writeJSON(w, http.StatusAccepted, body)
}
