package api

import (
	"bytes"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/caller"
	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
	"github.com/aquifer-fleet/aquifer/node/job"
)

const (
	// defaultWaitMS is below the 30 s after which some gateways close a silent connection.
	defaultWaitMS = 25_000
	maxWaitMS     = 60_000
	// searchGrace is how long a response that has finished jobs waits for the nodes that have not responded yet.
	searchGrace = 500 * time.Millisecond
	// minRoundTime keeps a peer that ends each wait at once from causing a busy loop.
	minRoundTime = 100 * time.Millisecond
)

// waitRequest is the body of POST /jobs/wait.
type waitRequest struct {
	JobIDs    []string `json:"job_ids"`
	TimeoutMS int64    `json:"timeout_ms"`
}

// waitResponse is its response, without the field jobs. An ID that it does not name is unfinished, or did not fit.
type waitResponse struct {
	TooLarge    []string          `json:"too_large"`
	NotFound    []string          `json:"not_found"`
	Unavailable map[string]string `json:"unavailable"` // the reason for each ID
}

// wait serves POST /jobs/wait, which responds as soon as some of the given jobs have finished.
func (h *handler) wait(w http.ResponseWriter, r *http.Request) int {
	q := waitRequest{TimeoutMS: defaultWaitMS}
	if err := h.readWait(w, r, &q, &q); err != nil {
		return h.fail(w, r, err)
	}
	deadline := time.Now().Add(time.Duration(q.TimeoutMS) * time.Millisecond)
	for {
		began := time.Now()
		round := h.newWaitRound(r, q.JobIDs, caller.User(r.Context()), waitPageBytes)
		round.search(fanout.Fleet)
		round.await(deadline)
		page := round.take()
		closed := chans.Poll(h.Hub.Closed())
		if page.hasNews() || !closed && (len(page.Unavailable) > 0 || !time.Now().Before(deadline)) {
			status := sendLine(w, r, page.forClient(q.JobIDs))
			round.close()
			return status
		}
		round.close()
		if closed {
			return h.fail(w, r, fault.New(fault.Draining, "the node is shutting down"))
		}
		if !ctxtime.Sleep(r.Context(), minRoundTime-time.Since(began)) {
			return statusClientClosed
		}
	}
}

// readWait decodes a request's body into body, and checks the part q of it.
func (h *handler) readWait(w http.ResponseWriter, r *http.Request, body any, q *waitRequest) error {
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

// forClient returns the response to a client, in the order of its request. It copies the jobs' JSON, because encoding
// it again would take as long as the first time.
func (p waitPage) forClient(ids []string) []byte {
	size := 0
	for _, outcome := range p.Outcomes {
		size += len(outcome.Job)
	}
	text := append(make([]byte, 0, size+1<<10), `{"jobs":[`...)
	others := waitResponse{Unavailable: p.Unavailable}
	for _, id := range ids {
		switch outcome, ok := p.Outcomes[id]; {
		case !ok:
			continue
		case outcome.Job != nil:
			text = append(append(text, bytes.TrimSpace(outcome.Job)...), ',')
		case outcome.TooLarge:
			others.TooLarge = append(others.TooLarge, id)
		default:
			others.NotFound = append(others.NotFound, id)
		}
		delete(p.Outcomes, id) // the request may repeat it
		delete(p.Unavailable, id)
	}
	rest, _ := json.Marshal(others, jsontext.AllowInvalidUTF8(true)) // strings always encode
	return append(append(bytes.TrimSuffix(text, []byte(",")), "],"...), rest[1:]...)
}
