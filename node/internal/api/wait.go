package api

import (
	"encoding/json/v2"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/aquifer-fleet/aquifer/internal/caller"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/fleetjobs"
	"github.com/aquifer-fleet/aquifer/node/job"
)

const (
	// defaultWaitMS is below the 30 s after which some gateways close a silent connection.
	defaultWaitMS = 25_000
	maxWaitMS     = 60_000
)

// wait serves POST /jobs/wait, which responds as soon as some of the given jobs have finished.
func (h *handler) wait(w http.ResponseWriter, r *http.Request) int {
	q := fleetjobs.WaitRequest{TimeoutMS: defaultWaitMS}
	if err := h.readWait(w, r, &q, &q); err != nil {
		return h.fail(w, r, err)
	}
	response, release, err := h.jobs.Wait(r.Context(), q, caller.User(r.Context()))
	if err != nil {
		return h.fail(w, r, err)
	}
	defer release()
	return sendLine(w, r, response)
}

// waitForPeer serves POST fleetjobs.WaitPath.
func (h *handler) waitForPeer(w http.ResponseWriter, r *http.Request) int {
	var q fleetjobs.PeerWait
	if err := h.readWait(w, r, &q, &q.WaitRequest); err != nil {
		return h.fail(w, r, err)
	}
	for page := range h.jobs.WaitForPeer(r.Context(), q) {
		sendLine(w, r, page)
	}
	return http.StatusOK
}

// readWait decodes a request's body into body, and checks the part q of it.
func (h *handler) readWait(w http.ResponseWriter, r *http.Request, body any, q *fleetjobs.WaitRequest) error {
	const maxBytes = 64 << 10 // which limits the memory of the decoded IDs
	text := h.buffer()
	defer h.release(text)
	if err := h.readBody(w, r, text); err != nil {
		return err
	}
	if n := len(*text); n > maxBytes {
		return fault.New(fault.Invalid, "job_ids must have 1 to %d IDs, got %d bytes", job.MaxBatchJobs, n)
	}
	if err := json.Unmarshal(*text, body, json.RejectUnknownMembers(true)); err != nil {
		const form = "the body must be a JSON object with job_ids, an array of strings, and timeout_ms, an integer"
		return fault.New(fault.Invalid, "%s: %s", form, jsonProblem(err))
	}
	switch n := len(q.JobIDs); {
	case n == 0 || n > job.MaxBatchJobs:
		return fault.New(fault.Invalid, "job_ids must have 1 to %d IDs, got %d", job.MaxBatchJobs, n)
	case q.TimeoutMS < 0 || q.TimeoutMS > maxWaitMS:
		return fault.New(fault.Invalid, "timeout_ms must be 0 to %d, got %d", maxWaitMS, q.TimeoutMS)
	}
	return nil
}

// jsonProblem describes an error of json.Unmarshal without the names of Go types.
func jsonProblem(err error) string {
	e, ok := errors.AsType[*json.SemanticError](err)
	switch {
	case !ok:
		return strings.TrimPrefix(err.Error(), "jsontext: ")
	case errors.Is(err, json.ErrUnknownName):
		return fmt.Sprintf("it has the unknown field %.64q", e.JSONPointer.LastToken())
	case len(e.JSONValue) > 0:
		return fmt.Sprintf("got %.64s at %.64q", e.JSONValue, e.JSONPointer)
	}
	return fmt.Sprintf("got another type at %.64q", e.JSONPointer)
}

// sendLine sends JSON as one line, and flushes it.
func sendLine(w http.ResponseWriter, r *http.Request, text []byte) int {
	w.Header().Set("Content-Type", "application/json")
	if out := newWriter(w, r); out.Send(append(text, '\n')) != nil {
		out.Abort()
	}
	return http.StatusOK
}
