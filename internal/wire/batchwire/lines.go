package batchwire

import (
	"bytes"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"fmt"
	"net/http"
)

// Line is a line of an input file.
type Line struct {
	CustomID string         `json:"custom_id"`
	Method   string         `json:"method"`
	URL      string         `json:"url"`
	Body     jsontext.Value `json:"body"`
}

// maxCustomID limits a custom_id, in bytes.
const maxCustomID = 512

// ParseLine decodes a line of an input file. The caller sets the line number of the error.
func ParseLine(text []byte) (Line, *LineError) {
	var l Line
	if err := json.Unmarshal(text, &l); err != nil {
		return l, &LineError{Code: "invalid_json_line", Message: fmt.Sprintf("the line must be a JSON object with the fields of a request: %.200v", err)}
	}
	return l, nil
}

// Check returns the model that the line names, or an error if the line does not belong in a batch for endpoint.
func (l *Line) Check(endpoint string) (model string, _ *LineError) {
	invalid := func(code, param, format string, args ...any) (string, *LineError) {
		return "", &LineError{Code: code, Param: param, Message: param + " " + fmt.Sprintf(format, args...)}
	}
	switch {
	case l.CustomID == "":
		return invalid("missing_required_parameter", "custom_id", "is required")
	case len(l.CustomID) > maxCustomID:
		return invalid("invalid_value", "custom_id", "must have at most %d bytes, got %d", maxCustomID, len(l.CustomID))
	case l.Method != http.MethodPost:
		return invalid("invalid_method", "method", "must be POST, got %.32q", l.Method)
	case l.URL != endpoint:
		return invalid("mismatched_endpoint", "url", "must be the batch's endpoint %s, got %.128q", endpoint, l.URL)
	case l.Body.Kind() != '{':
		return invalid("invalid_value", "body", "must be a JSON object, got %.32q", string(l.Body))
	}
	var body struct {
		Model  any `json:"model"`
		Stream any `json:"stream"`
	}
	if err := json.Unmarshal(l.Body, &body); err != nil {
		return invalid("invalid_value", "body", "must be a JSON object: %.200v", err)
	}
	if body.Stream == true {
		return invalid("invalid_value", "body.stream", "must be false or absent in a batch, got true")
	}
	model, _ = body.Model.(string)
	return model, nil
}

// Result is a line of an output or error file. It has either a Response or an Error.
type Result struct {
	ID       string       `json:"id"`
	CustomID string       `json:"custom_id"`
	Error    *ResultError `json:"error"`
	Response *Response    `json:"response"`
}

// Response is the target's response to a line. A body that is not JSON is given as a string.
type Response struct {
	StatusCode int            `json:"status_code"`
	RequestID  string         `json:"request_id"`
	Body       jsontext.Value `json:"body"`
}

// Content returns the body as the target has sent it.
func (r *Response) Content() []byte {
	if r.Body.Kind() != '"' {
		return r.Body
	}
	text, _ := jsontext.AppendUnquote(nil, bytes.TrimSpace(r.Body)) // invalid UTF-8 is replaced
	return text
}

// ResultError says why a line has no response.
type ResultError struct {
	Code    string `json:"code"`
	Message string `json:"message"`
}

// The codes of the lines that had no response when their batch ended.
const (
	CodeCancelled = "batch_cancelled"
	CodeExpired   = "batch_expired"
)

// CodeFailedResponse marks a line of aquifer batch's output whose 2xx response reports an error or holds no result. Only such a
// line has both a Response and an Error.
const CodeFailedResponse = "failed_response"
