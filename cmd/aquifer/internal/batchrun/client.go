package batchrun

import (
	"bytes"
	"context"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/backoff"
	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/internal/provider/llm"
	"github.com/aquifer-fleet/aquifer/internal/wire/sdkerror"
)

const (
	// outageLimit is how long a request is repeated while the node is down or busy.
	outageLimit = 15 * time.Minute
	// handoffLimit is how long a cluster may fail to find a batch that moves between its nodes.
	handoffLimit = time.Minute
)

// ErrUnavailable wraps the last error of a request that the node has not served in time.
var ErrUnavailable = errors.New("the node is unavailable")

// Client calls the Files and Batches API of a route. It is not safe for concurrent use.
type Client struct {
	BaseURL   string      // the route's URL with the API's version, as in http://localhost:8080/via/openai/v1
	Header    http.Header // the node's token, and the headers of every line
	Transport http.RoundTripper
	Tag       string // marks the files and batches of one output
	// Temporary is set for a node whose store ends with its process.
	Temporary bool

	reached bool        // a call has succeeded, so a failure is an outage and not a wrong address
	onRetry func(error) // may be nil
}

// StatusError is an error response.
type StatusError struct {
	Status  int
	Message string
	code    string
}

func (e *StatusError) Error() string {
	return fmt.Sprintf("the node responded with %d: %s", e.Status, e.Message)
}

func hasStatus(err error, status int) bool {
	e, ok := errors.AsType[*StatusError](err)
	return ok && e.Status == status
}

// call is a request that is safe to repeat.
type call struct {
	method, path string
	header       http.Header
	body         func() io.Reader           // may be nil
	read         func(body io.Reader) error // may be nil; an error in reading the body repeats the call
	mustExist    bool                       // a 404 may be temporary
	takesSpace   bool                       // the call is not repeated if the node has no space
}

func jsonBody(v any) func() io.Reader {
	text, _ := json.Marshal(v) // the callers pass only ASCII strings
	return func() io.Reader { return bytes.NewReader(text) }
}

func into(v any) func(io.Reader) error {
	return func(body io.Reader) error { return json.UnmarshalRead(body, v, lenient) }
}

// do repeats a call while the node is down or busy.
func (c *Client) do(ctx context.Context, q call) error {
	start := time.Now()
	for attempt := 1; ; attempt++ {
		temporary, err := c.try(ctx, q)
		moving := q.mustExist && !c.Temporary && hasStatus(err, http.StatusNotFound) && time.Since(start) < handoffLimit
		switch {
		case err != nil && ctx.Err() != nil:
			return ctx.Err()
		case !temporary && !moving, q.takesSpace && lacksSpace(err):
			return err
		case !c.reached || time.Since(start) > outageLimit:
			return fmt.Errorf("%w: %w", ErrUnavailable, err)
		case c.onRetry != nil:
			c.onRetry(err)
		}
		ctxtime.Sleep(ctx, backoff.Delay(attempt, 50*time.Millisecond, time.Second))
	}
}

// try sends a call once, and reports whether it has failed in a way that may pass.
func (c *Client) try(ctx context.Context, q call) (temporary bool, err error) {
	var content io.Reader
	if q.body != nil {
		content = q.body()
	}
	req, err := http.NewRequestWithContext(ctx, q.method, c.BaseURL+"/_aquifer"+q.path, content)
	if err != nil {
		return false, err
	}
	maps.Copy(req.Header, c.Header)
	maps.Copy(req.Header, q.header)
	resp, err := c.Transport.RoundTrip(req)
	if err != nil {
		return true, err
	}
	defer resp.Body.Close()
	c.reached = c.reached || resp.StatusCode == http.StatusOK
	body := &watchedReader{Reader: resp.Body}
	switch {
	case resp.StatusCode != http.StatusOK:
		return resp.StatusCode >= http.StatusInternalServerError || resp.StatusCode == http.StatusTooManyRequests, statusError(resp)
	case q.read != nil:
		err = q.read(body)
	}
	return body.failed, err
}

func statusError(resp *http.Response) error {
	text, _ := io.ReadAll(io.LimitReader(resp.Body, 64<<10)) // the status may have to do
	var body sdkerror.Body
	if json.Unmarshal(text, &body) != nil && resp.StatusCode == http.StatusNotFound {
		return errors.New("the server has no routes, so it is not an Aquifer node")
	}
	return &StatusError{resp.StatusCode, llm.ErrorMessage(text), body.Error.Code}
}

// watchedReader notes whether a response has broken off.
type watchedReader struct {
	io.Reader
	failed bool
}

func (r *watchedReader) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p)
	r.failed = r.failed || err != nil && !errors.Is(err, io.EOF)
	return n, err
}
