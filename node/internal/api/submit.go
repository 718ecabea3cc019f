package api

import (
	"context"
	"log/slog"
	"net/http"
	"strconv"
	"strings"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/intake"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/delivery"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/fleetjobs"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// submit serves POST /jobs. It accepts the job or forwards it to the tenant's owner.
func (h *handler) submit(w http.ResponseWriter, r *http.Request) int {
	var got intake.Receipt
	var err error
	if status := h.route(w, r, false, func(ctx context.Context, s intake.Submission) bool {
		got, err = h.Intake.Submit(ctx, s)
		return false
	}); status != 0 {
		return status
	}
	return h.submitted(w, r, got, err)
}

// extendRetries gives long retries to a job that sets none, unless a client waits for it.
func (h *handler) extendRetries(r *http.Request, q *job.Request) {
	if q.DefaultRetries && !h.Rules.BriefRetries && len(r.Header[delivery.AwaitedHeader]) == 0 {
		q.MaxRetries = delivery.JobRetries
	}
}

// submitted responds with the result of Intake.Submit.
func (h *handler) submitted(w http.ResponseWriter, r *http.Request, got intake.Receipt, err error) int {
	if err != nil {
		setLoad(w.Header(), got.Load)
		return h.fail(w, r, err)
	}
	return h.accepted(w, r, got)
}

// draft reads and parses a request without validating its fields.
func (h *handler) draft(w http.ResponseWriter, r *http.Request, body *[]byte) (*job.Draft, error) {
	if err := h.readBody(w, r, body); err != nil {
		return nil, err
	}
	draft, err := job.Parse(*body, job.Hints{
		MaxRetries:        protocolHeader(r.Header, aqueductPrefix+"Max-Retries", aquiferPrefix+"Max-Retries"),
		WebhookMaxRetries: protocolHeader(r.Header, aqueductPrefix+"Webhook-Max-Retries", aquiferPrefix+"Webhook-Max-Retries"),
		Priority:          protocolHeader(r.Header, aqueductPrefix+"Priority", aquiferPrefix+"Priority"),
		OrderKey:          orderKeyHeader(r.Header),
		IdempotencyKey:    r.Header.Get("Idempotency-Key"),
	})
	if err != nil {
		return nil, err
	}
	return draft, h.confineSubmission(r, draft, body)
}

// durability returns the durability level that the client requests in its headers.
func durability(header http.Header) (store.Durability, error) {
	switch v := protocolHeader(header, aqueductPrefix+"Durability", aquiferPrefix+"Durability"); v {
	case "":
		return store.Default, nil
	case "flush":
		return store.Flush, nil
	case "sync":
		return store.Sync, nil
	case "replicated":
		return store.Replicated, nil
	default:
		return 0, fault.New(fault.Invalid, `X-Aqueduct-Durability must be "replicated", "sync" or "flush", got %q`, v)
	}
}

// isolate reports whether the client asks for a tenant queue of its own. Unknown header values count as no.
func isolate(header http.Header) bool {
	v := strings.TrimSpace(protocolHeader(header, aqueductPrefix+"Account-Queue", aquiferPrefix+"Account-Queue"))
	return strings.EqualFold(v, "enabled") || strings.EqualFold(v, "true")
}

// accepted writes the receipt: 201 for a new job and 200 for a duplicate.
func (h *handler) accepted(w http.ResponseWriter, r *http.Request, got intake.Receipt) int {
	body := fleetjobs.ReceiptOf(got)
	header := w.Header()
	body.Warnings = append(body.Warnings, warnings(header)...)
	setWarnings(header, body.Warnings)
	setDurability(header, got.Durability)
	if got.Duplicate {
		h.Logger.LogAttrs(r.Context(), slog.LevelDebug, "duplicate idempotency key", slog.String("job_id", body.JobID))
		return writeJSON(w, http.StatusOK, body)
	}
	setLoad(header, got.Load)
	h.Logger.LogAttrs(r.Context(), slog.LevelDebug, "job accepted", slog.String("job_id", body.JobID))
	return writeJSON(w, http.StatusCreated, body)
}

// setWarnings adds the warnings about a request to the response headers, which is the only place for them in a relayed response.
func setWarnings(header http.Header, list []string) {
	if len(list) > 0 {
		header[aqueductPrefix+"Warning"], header[aquiferPrefix+"Warning"] = list, list
	}
}

// warnings returns what setWarnings has added, for a JSON response to repeat.
func warnings(header http.Header) []string { return header[aqueductPrefix+"Warning"] }

// setDurability sets the header that reports the durability of the acknowledgement.
func setDurability(header http.Header, d store.Durability) {
	if d != store.Default {
		setProtocolHeader(header, aqueductPrefix+"Durability", aquiferPrefix+"Durability", d.String())
	}
}

// setLoad sets the headers that report the target's queue load. It sets none if l is zero, as it is when the submission
// failed before it reached the queue.
func setLoad(header http.Header, l intake.Load) {
	if l != (intake.Load{}) {
		writeLoad(header, l)
	}
}

// writeLoad sets the load headers even if l is zero. The values share one array to save allocations.
func writeLoad(header http.Header, l intake.Load) {
	values := []string{
		strconv.Itoa(l.ActiveQueues), strconv.Itoa(l.UpstreamBacklog), strconv.Itoa(l.QueueBacklog),
		strconv.FormatFloat(l.Pressure, 'f', 3, 64),
	}
	for i, names := range [...][2]string{
		{aqueductPrefix + "Active-Queues", aquiferPrefix + "Active-Queues"},
		{aqueductPrefix + "Upstream-Backlog", aquiferPrefix + "Upstream-Backlog"},
		{aqueductPrefix + "Queue-Backlog", aquiferPrefix + "Queue-Backlog"},
		{aqueductPrefix + "Admission-Pressure", aquiferPrefix + "Admission-Pressure"},
	} {
		value := values[i : i+1 : i+1]
		header[names[0]], header[names[1]] = value, value
	}
}
