package batches

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/text/runes"
	"golang.org/x/text/transform"

	"github.com/aquifer-fleet/aquifer/internal/provider/llm"
	"github.com/aquifer-fleet/aquifer/internal/wire/batchwire"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// reasonRefused starts the reason of a line for which the node has accepted no job.
const reasonRefused = "invalid_request: "

// result is the outcome of a line.
type result struct {
	id, customID string
	endpoint     string // set if the line has a job
	state        job.State
}

// resultOf returns the outcome of line n, whose job has ended.
func (h *header) resultOf(n int, s job.Snapshot) *result {
	r := &result{id: h.requestID(n), endpoint: h.Endpoint, state: s.State}
	if line := s.Job.Request.BatchLine; line != nil {
		r.customID = line.CustomID
	}
	return r
}

// unsent returns the outcome of a line that has no job, because its batch has ended before.
func (o *object) unsent(n int, line batchwire.Line) *result {
	reason := string(job.DeadlineExceeded)
	if o.CancellingAt != 0 {
		reason = job.ReasonCancelled
	}
	return &result{id: o.requestID(n), customID: line.CustomID, state: job.State{Status: job.Failed, Reason: reason}}
}

func (h *header) requestID(n int) string {
	return "batch_req_" + strings.TrimPrefix(h.ID, batchPrefix) + "_" + strconv.Itoa(n)
}

func succeeded(s job.State) bool {
	return s.Phase() == job.Completed && s.Result != nil && s.Result.Status < http.StatusMultipleChoices
}

func (r *result) succeeded() bool { return succeeded(r.state) }

// response returns the target's response, or nil if the line has an error instead.
func (r *result) response() *job.Result {
	if r.state.Dropped() {
		return nil
	}
	return r.state.Result
}

// failure returns the status or the code of a line that has failed, and a message.
func (r *result) failure() (kind, message string) {
	const shownBytes = 300
	if resp := r.response(); resp != nil {
		start, _ := job.Cut(resp.Body, shownBytes)
		return strconv.Itoa(resp.Status), fmt.Sprintf("%d %s", resp.Status, bytes.Join(bytes.Fields(start), []byte(" ")))
	}
	reason := r.state.Reason
	switch {
	case r.state.Cancelled():
		return batchwire.CodeCancelled, "the request was cancelled"
	case reason == string(job.DeadlineExceeded):
		return batchwire.CodeExpired, "the request was not executed within the completion window"
	case strings.HasPrefix(reason, job.ReasonRetryWindow):
		return batchwire.CodeExpired, reason
	case strings.HasPrefix(reason, reasonRefused):
		return "invalid_request", strings.TrimPrefix(reason, reasonRefused)
	case len(r.state.Attempts) > 0:
		return string(cmp.Or(r.state.Attempts[len(r.state.Attempts)-1].Error, job.Internal)), reason
	}
	return string(job.Internal), reason
}

// findings is what the body of a line's response shows.
type findings struct {
	input, output, cached, reasoning int64  // tokens
	failure                          string // why a 2xx is no result, or ""
}

// writeResult writes a result as a line of JSON, and returns what its response shows.
func (s *Service) writeResult(ctx context.Context, w io.Writer, r *result) (findings, error) {
	line := batchwire.Result{ID: r.id, CustomID: r.customID}
	resp := r.response()
	if resp == nil {
		code, message := r.failure()
		line.Error = &batchwire.ResultError{Code: code, Message: message}
		_, err := w.Write(append(marshal(line), '\n'))
		return findings{}, err
	}
	asJSON, err := s.hasJSONBody(ctx, resp)
	if err != nil {
		return findings{}, err
	}
	requestID := cmp.Or(resp.Headers.Get("X-Request-Id"), resp.Headers.Get("Request-Id"))
	line.Response = &batchwire.Response{StatusCode: resp.Status, RequestID: requestID, Body: jsontext.Value("0")}
	const end = "}}" // the body is the last field of the last field
	if _, err := w.Write(bytes.TrimSuffix(marshal(line), []byte("0"+end))); err != nil {
		return findings{}, err
	}
	content := io.NopCloser(s.readBody(ctx, resp))
	body := llm.NewReader(content, http.Header{"Content-Type": {resp.ContentType}}, llm.HoldsResult(resp.Status))
	defer body.Close()
	err = writeBody(w, body, asJSON)
	if err == nil {
		_, err = io.WriteString(w, end+"\n")
	}
	usage, _ := body.Usage()
	cached, reasoning := body.Details()
	return findings{int64(usage.Input), int64(usage.Output), int64(cached), int64(reasoning), body.Verdict(r.endpoint)}, err
}

// marshal returns a value of package batchwire, or a string, in JSON. It replaces invalid UTF-8.
func marshal(v any) []byte {
	text, _ := json.Marshal(v, jsontext.AllowInvalidUTF8(true)) // the types have no value that fails
	return text
}

// readBody returns the whole body of a response.
func (s *Service) readBody(ctx context.Context, resp *job.Result) io.Reader {
	return io.MultiReader(bytes.NewReader(resp.Body), s.readBlob(ctx, restOf(resp)))
}

// hasJSONBody reports whether a response's whole body is JSON.
func (s *Service) hasJSONBody(ctx context.Context, resp *job.Result) (bool, error) {
	if resp.Rest == "" {
		return jsontext.Value(resp.Body).IsValid(jsontext.AllowDuplicateNames(true)), nil
	}
	return isJSON(s.readBody(ctx, resp))
}

// writeBody writes a body without line ends, which in JSON can only be white space. It writes any other body as a string.
func writeBody(w io.Writer, body io.Reader, asJSON bool) error {
	if asJSON {
		return eachPiece(body, func(piece []byte) error {
			_, err := w.Write(slices.DeleteFunc(piece, func(c byte) bool { return c == '\n' || c == '\r' }))
			return err
		})
	}
	_, err := io.WriteString(w, `"`)
	if err == nil {
		err = eachPiece(transform.NewReader(body, runes.ReplaceIllFormed()), func(piece []byte) error {
			_, err := w.Write(escape(piece))
			return err
		})
	}
	if err == nil {
		_, err = io.WriteString(w, `"`)
	}
	return err
}

// escape returns UTF-8 text as the content of a JSON string. The text may start and end inside a character.
func escape(text []byte) (escaped []byte) {
	for _, c := range text {
		switch {
		case c == '"' || c == '\\':
			escaped = append(escaped, '\\', c)
		case c < ' ':
			escaped = fmt.Appendf(escaped, `\u%04x`, c)
		default:
			escaped = append(escaped, c)
		}
	}
	return escaped
}

// eachPiece reads r to its end and calls use with each piece, which use may change.
func eachPiece(r io.Reader, use func(piece []byte) error) error {
	buf := make([]byte, 2<<10)
	for {
		n, readErr := r.Read(buf)
		if err := use(buf[:n]); err != nil || errors.Is(readErr, io.EOF) {
			return err
		}
		if readErr != nil {
			return readErr
		}
	}
}
