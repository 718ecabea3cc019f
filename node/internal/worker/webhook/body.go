package webhook

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"fmt"
	"io"
	"unicode/utf8"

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
	if payload == nil {
		return marshal(message(s, nil))
	}
	out := bytes.NewBuffer(make([]byte, 0, len(payload)+len(payload)/2))
	err := writeBody(out, s, payload)
	return out.Bytes(), err
}

func marshal(v any) ([]byte, error) {
	b, err := json.Marshal(v, jsontext.EscapeForHTML(true), jsontext.EscapeForJS(true), jsontext.AllowInvalidUTF8(true))
	if err != nil {
		return nil, fmt.Errorf("encode webhook body: %w", err)
	}
	return b, nil
}

// pieceBytes is how much of a payload is encoded at once. Escapes can make it six times as long.
const pieceBytes = 48 << 10

// writeBody writes what Body returns, in pieces. payload must not be nil.
func writeBody(w io.Writer, s job.Snapshot, payload []byte) error {
	fields := message(s, []byte{})
	write := writeText
	if result, ok := fields.(*resultBody); !ok || s.State.Result == nil {
		payload = nil
	} else if text, ok := job.AsText(payload, result.BodyTruncated); ok {
		payload = text
	} else {
		result.BodyEncoding = job.EncodingBase64
		write = writeBase64
	}
	rest, err := marshal(fields)
	if err != nil {
		return err
	}
	out := bufio.NewWriterSize(w, pieceBytes) // Flush returns its first error
	if len(payload) > 0 {
		const start = `{"body":"`
		_, _ = out.WriteString(start)
		rest = rest[len(start):]
		err = write(out, payload)
	}
	_, _ = out.Write(rest)
	return cmp.Or(err, out.Flush())
}

// writeText writes UTF-8 text as the inside of a JSON string.
func writeText(w io.Writer, text []byte) error {
	for len(text) > 0 {
		n := min(len(text), pieceBytes)
		for n < len(text) && !utf8.RuneStart(text[n]) {
			n++
		}
		quoted, err := marshal(string(text[:n]))
		if err != nil {
			return err
		}
		if _, err := w.Write(quoted[1 : len(quoted)-1]); err != nil {
			return err
		}
		text = text[n:]
	}
	return nil
}

func writeBase64(w io.Writer, data []byte) error {
	encoder := base64.NewEncoder(base64.StdEncoding, w)
	_, err := encoder.Write(data)
	return cmp.Or(err, encoder.Close())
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
