package client

import (
	"bytes"
	"encoding/json/v2"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"time"

	"github.com/aquifer-fleet/aquifer/node/fault"
)

// ErrForeign means that the response did not come from an Aquifer node.
var ErrForeign = errors.New("the response is not from an Aquifer node")

// Error is a response with an unexpected status.
type Error struct {
	Status int // HTTP status
	// Fault holds the kind that corresponds to the status, the node's message, the limit that was hit, and the Retry-After,
	// which is zero if the response had none.
	Fault *fault.Error

	request string
}

// Error returns the request's method and path, the status and the fault.
func (e *Error) Error() string {
	return fmt.Sprintf("%s: status %d: %v", e.request, e.Status, e.Fault)
}

// Unwrap returns the fault, so that fault.Is works on the error.
func (e *Error) Unwrap() error { return e.Fault }

// responseError converts a response with an unexpected status to an error. The body may come from a gateway instead of a
// node.
func (c *Client) responseError(q request, resp *http.Response) error {
	f := &fault.Error{Kind: kindOf(resp), Detail: http.StatusText(resp.StatusCode), RetryAfter: retryAfter(resp.Header)}
	var body struct {
		Error       string `json:"error"`
		LimitReason string `json:"limit_reason"`
		Limit       int64  `json:"limit"`
		Current     int64  `json:"current"`
		LimitBytes  int64  `json:"limit_bytes"`

		SchemaRoute  string   `json:"schema_route"`
		SchemaHash   string   `json:"schema_hash"`
		SchemaErrors []string `json:"schema_errors"`
	}
	raw, err := c.read(resp.Body)
	if err == nil && json.Unmarshal(raw, &body) == nil && body.Error != "" {
		f.Detail = body.Error
		switch {
		case body.SchemaRoute != "":
			f.Schema = &fault.Schema{Route: body.SchemaRoute, Hash: body.SchemaHash, Errors: body.SchemaErrors}
		case body.LimitReason != "":
			f.Limit = &fault.Limit{Reason: body.LimitReason, Limit: body.Limit, Current: body.Current}
		case body.LimitBytes != 0:
			f.Limit = &fault.Limit{Reason: "body_bytes", Limit: body.LimitBytes}
		}
	}
	if bytes.HasPrefix(raw, []byte("Client sent an HTTP request to an HTTPS server")) { // from net/http, before any handler runs
		f.Detail = "the port serves TLS, so the node's URL must start with https://"
	}
	if f.Kind == fault.NotFound && body.Error == "" {
		return fmt.Errorf("%s: status %d: %w", q, resp.StatusCode, ErrForeign) // another server does not know the path; the job may exist
	}
	return &Error{Status: resp.StatusCode, Fault: f, request: q.String()}
}

// kindOf maps the status of a response, from a node or a gateway, to a fault kind.
func kindOf(resp *http.Response) fault.Kind {
	switch code := resp.StatusCode; {
	case code == http.StatusRequestEntityTooLarge:
		return fault.TooLarge
	case code == http.StatusNotFound:
		return fault.NotFound
	case code == http.StatusConflict:
		return fault.Conflict
	case code == http.StatusUnprocessableEntity:
		return fault.Mismatch
	case code == http.StatusTooManyRequests:
		return fault.Overloaded
	case code == http.StatusServiceUnavailable && header(resp.Header, "Node-State") == "draining":
		return fault.Draining
	case code == http.StatusBadGateway, code == http.StatusServiceUnavailable, code == http.StatusGatewayTimeout:
		return fault.Unavailable
	case code/100 == 4:
		return fault.Invalid
	default:
		return fault.Internal
	}
}

// retryAfter parses a Retry-After header in seconds or as a date.
func retryAfter(h http.Header) time.Duration {
	raw := h.Get("Retry-After")
	if n, err := strconv.ParseUint(raw, 10, 31); err == nil {
		return time.Duration(n) * time.Second
	}
	if at, err := http.ParseTime(raw); err == nil {
		return max(0, time.Until(at))
	}
	return 0
}
