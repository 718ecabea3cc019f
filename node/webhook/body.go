package webhook

import (
	"bytes"
	"fmt"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"

	"github.com/aquifer-fleet/aquifer/node/job"
)

// The JSON bodies of a delivery. The fields are in alphabetical order, which is the order on the wire.
type (
	resultBody struct {
		job.Shown
		JobID           string              `json:"job_id"`
		Reason          string              `json:"reason,omitzero"` // set if the job failed
		ResponseHeaders job.ResponseHeaders `json:"response_headers,omitzero"`
		ResponseStatus  int                 `json:"response_status"`
		Status          job.Status          `json:"status"`
	}
	droppedBody struct {
		JobID  string     `json:"job_id"`
		Reason string     `json:"reason"`
		Status job.Status `json:"status"`
	}
)

// Body returns the webhook body for a finished job, as one line of JSON. If the response body in s is truncated, the caller may
// pass the complete body as payload. Otherwise payload is nil. The output is deterministic.
func Body(s job.Snapshot, payload []byte) ([]byte, error) {
	b, err := marshal(message(s, payload), len(payload))
	if err != nil {
		return nil, fmt.Errorf("encode webhook body: %w", err)
	}
	return b, nil
}

// marshal encodes a message with a payload of the given size, which is 0 if the stored result is whole.
func marshal(v any, size int) ([]byte, error) {
	if size == 0 {
		return json.Marshal(v, jsontext.EscapeForHTML(true), jsontext.EscapeForJS(true), jsontext.AllowInvalidUTF8(true))
	}
	out := bytes.NewBuffer(make([]byte, 0, size+size/2)) // Marshal would copy its buffer
	err := json.MarshalWrite(out, v,
		jsontext.EscapeForHTML(true), jsontext.EscapeForJS(true), jsontext.AllowInvalidUTF8(true))
	return out.Bytes(), err
}

func message(s job.Snapshot, payload []byte) any {
	id, st := s.Job.ID.String(), s.State
	if st.Dropped() {
		return &droppedBody{JobID: id, Reason: st.Reason, Status: st.Phase()}
	}
	return &resultBody{
		Shown: st.Result.Show(payload), JobID: id, Reason: st.Reason,
		ResponseHeaders: st.ResponseHeaders(), ResponseStatus: st.ResponseStatus(), Status: st.Phase(),
	}
}
