package api

import (
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"net/http"
	"strconv"
	"time"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/apiwire"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/fleetjobs"
	"github.com/aquifer-fleet/aquifer/redirect"
)

// Every protocol header has two prefixes: the preferred one and an alias.
const (
	aqueductPrefix = "X-Aqueduct-"
	aquiferPrefix  = "X-Aquifer-"
)

// setProtocolHeader sets a protocol header under both of its names. The names must be in canonical form.
func setProtocolHeader(header http.Header, preferred, alias, value string) {
	values := []string{value}
	header[preferred], header[alias] = values, values
}

// protocolHeader returns the value of the preferred header, or of its alias if the preferred one is empty.
func protocolHeader(header http.Header, preferred, alias string) string {
	if v := header[preferred]; len(v) > 0 && v[0] != "" {
		return v[0]
	}
	if v := header[alias]; len(v) > 0 {
		return v[0]
	}
	return ""
}

// errorBody is the JSON body of an error response.
type errorBody struct {
	Error       string   `json:"error"`
	LimitReason string   `json:"limit_reason,omitempty"`
	Limit       *int64   `json:"limit,omitempty"`
	Current     *int64   `json:"current,omitempty"`
	LimitBytes  int64    `json:"limit_bytes,omitempty"`
	Warnings    []string `json:"warnings,omitempty"`

	SchemaRoute  string   `json:"schema_route,omitempty"`
	SchemaHash   string   `json:"schema_hash,omitempty"`
	SchemaErrors []string `json:"schema_errors,omitempty"`
}

// setLimit records which limit was hit and, if they are known, its maximum and current values.
func (r *errorBody) setLimit(l *fault.Limit) {
	if l == nil {
		return
	}
	r.LimitReason = l.Reason
	if l.Limit != 0 || l.Current != 0 {
		r.Limit = &l.Limit
	}
	if l.Current != 0 {
		r.Current = &l.Current
	}
}

// status maps a fault kind to its HTTP status. The package documentation has the same table.
func status(k fault.Kind) int {
	switch k {
	case fault.Invalid:
		return http.StatusBadRequest
	case fault.TooLarge:
		return http.StatusRequestEntityTooLarge
	case fault.NotFound:
		return http.StatusNotFound
	case fault.Conflict:
		return http.StatusConflict
	case fault.Mismatch:
		return http.StatusUnprocessableEntity
	case fault.Overloaded:
		return http.StatusTooManyRequests
	case fault.Draining, fault.Unavailable:
		return http.StatusServiceUnavailable
	default:
		return http.StatusInternalServerError
	}
}

// statusError is a rejection with a status that no kind of fault has.
type statusError struct {
	status int
	text   string
}

func (e *statusError) Error() string { return e.text }

// statusClientClosed is the status recorded for a request whose client has disconnected. It is never sent.
const statusClientClosed = 499

// fail writes the error response for err and returns its status.
func (h *handler) fail(w http.ResponseWriter, r *http.Request, err error) int {
	if e, ok := errors.AsType[*fleetjobs.PeerError](err); ok {
		return writeReply(w, e.Reply)
	}
	if _, ok := errors.AsType[*redirect.UnknownError](err); ok {
		return h.notRouted(w, r, err, http.StatusBadGateway)
	}
	if e, ok := errors.AsType[*fleetjobs.LoadError](err); ok {
		setLoad(w.Header(), e.Load)
	}
	code, body := h.errorResponse(w.Header(), r, err)
	if code == statusClientClosed {
		return code
	}
	return writeJSON(w, code, body)
}

// errorResponse sets the headers of the error response for err, and returns the response's status and body.
func (h *handler) errorResponse(header http.Header, r *http.Request, err error) (int, errorBody) {
	if e, ok := errors.AsType[*statusError](err); ok {
		return e.status, errorBody{Error: e.text}
	}
	e := apiwire.AsFault(err)
	code := status(e.Kind)
	body := errorBody{Error: e.Detail, Warnings: warnings(header)}
	if id := r.PathValue("id"); e.Kind == fault.NotFound && id != "" {
		body.Error = fmt.Sprintf("%s: %.64s", e.Detail, id)
	}
	if s := e.Schema; s != nil {
		body.SchemaRoute, body.SchemaHash, body.SchemaErrors = s.Route, s.Hash, s.Errors
	}
	internal := code == http.StatusInternalServerError
	if internal && r.Context().Err() != nil {
		return statusClientClosed, body
	}
	if internal {
		body.Error = "internal error"
	}
	// A failure caused by the client disconnecting is not logged.
	if (internal || e.Kind == fault.Unavailable && e.Err != nil) && r.Context().Err() == nil {
		h.failures.Raise(r.Context(), e, "route", r.Pattern)
	}
	switch e.Kind {
	case fault.TooLarge:
		header.Set("Connection", "close")
		body.setLimit(e.Limit)
		if e.Limit != nil {
			body.LimitBytes = e.Limit.Limit
		}
	case fault.Draining:
		header.Set("Connection", "close")
		setProtocolHeader(header, aqueductPrefix+"Node-State", aquiferPrefix+"Node-State", "draining")
		header.Set("Retry-After", h.retryAfter(e))
	case fault.Overloaded, fault.Unavailable:
		header.Set("Retry-After", h.retryAfter(e))
		body.setLimit(e.Limit)
	}
	return code, body
}

// retryAfter returns the Retry-After value for a rejection, rounded up to whole seconds and at least 1.
func (h *handler) retryAfter(e *fault.Error) string {
	wait := e.RetryAfter
	if wait <= 0 {
		wait = h.RetryAfter()
	}
	return strconv.Itoa(max(1, int(math.Ceil(wait.Seconds()))))
}

// writeJSON writes v as a JSON response and returns the status.
func writeJSON(w http.ResponseWriter, status int, v any) int {
	body, err := json.Marshal(v)
	if err != nil { // only a NaN in a measurement can fail to marshal
		status, body = http.StatusInternalServerError, []byte(`{"error":"internal error"}`)
	}
	return writeEncoded(w, status, body)
}

// writeEncoded is writeJSON for a body that is already JSON.
func writeEncoded(w http.ResponseWriter, status int, body []byte) int {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_, _ = w.Write(append(body, '\n')) // a disconnected client cannot be sent an error
	return status
}

// drainingFault returns a Draining fault if the node is shutting down, and nil otherwise.
func (h *handler) drainingFault() error {
	if h.Draining() {
		return fault.New(fault.Draining, "the node is draining")
	}
	return nil
}

// seconds formats d as whole seconds.
func seconds(d time.Duration) string { return strconv.Itoa(int(d / time.Second)) }
