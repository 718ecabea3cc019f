package client

import (
	"context"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"iter"
	"mime"
	"net/http"
	"time"

	"github.com/aquifer-fleet/aquifer/node/events"
)

// Proxied is the outcome of Proxy. Exactly one of Response, Events and Duplicate is set. The caller must call Close.
type Proxied struct {
	// Response is the target's response, whatever its status. Its body streams, and a read fails if the response breaks.
	Response *http.Response
	// Events iterates once over the events of a job that was queued. Like Watch, it resumes a broken stream and ends with
	// the terminal event.
	Events iter.Seq2[Event, error]
	// Duplicate is the job that already had the key, if it has finished or is on another node.
	Duplicate *Duplicate
	// Region is the region that served a redirected request. It is empty if the request was not redirected.
	Region string

	close func() error
}

// Close releases the connection. The job continues, and a result that was not read is delivered by webhook.
func (p *Proxied) Close() error { return p.close() }

// Duplicate is an earlier job with the same idempotency key.
type Duplicate struct {
	Receipt
	// Result is nil unless the job has finished and the node has its result.
	Result *Result `json:"result,omitzero"`
}

// Proxy sends a job to POST /proxy, which tries the target at once and queues the job only if that fails. A rejection by the
// node is returned as an *Error; an error status of the target is a Response.
func (c *Client) Proxy(ctx context.Context, s Submission) (*Proxied, error) {
	q := request{method: http.MethodPost, path: "/proxy", body: newSubmissionBody(s), header: http.Header{}}
	if s.WithDurability != "" {
		q.header.Set("X-Aqueduct-Durability", s.WithDurability)
	}
	first, cancel := context.WithCancelCause(ctx)
	resp, err := c.send(first, q) //nolint:bodyclose // Proxied.Close closes it
	if err != nil {
		cancel(nil)
		return nil, err
	}
	p := &Proxied{Region: resp.Header.Get("X-Aquifer-Served-By-Region"), close: func() error { return hangUp(resp, cancel) }}
	kind, _, _ := mime.ParseMediaType(resp.Header.Get("Content-Type"))
	stream := kind == "text/event-stream" && resp.StatusCode == http.StatusOK
	switch {
	case resp.Header.Get("X-Aquifer-Target-Response") != "":
		p.Response = resp
	case stream:
		p.Events = c.proxyEvents(ctx, resp.Body, cancel)
	case resp.StatusCode == http.StatusOK:
		p.Duplicate, err = c.duplicate(q, resp.Body)
	default:
		err = c.responseError(q, resp)
	}
	if err != nil {
		return nil, errors.Join(err, p.Close())
	}
	return p, nil
}

func (c *Client) duplicate(q request, body io.Reader) (*Duplicate, error) {
	raw, err := c.read(body)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", q, err)
	}
	var d Duplicate
	if json.Unmarshal(raw, &d) != nil || !d.valid() {
		return nil, fmt.Errorf("%s: %w", q, ErrForeign)
	}
	return &d, nil
}

// proxyEvents reads the stream of POST /proxy, and continues with GET /jobs/{id}/stream if it ends early. abort cancels the
// request of body.
func (c *Client) proxyEvents(ctx context.Context, body io.Reader, abort context.CancelCauseFunc) iter.Seq2[Event, error] {
	return func(yield func(Event, error) bool) {
		w := watch{client: c, dec: newDecoder(c.MaxBytes), opened: true}
		w.yield = func(e Event, err error) bool {
			if w.id == "" && e.Name != events.NameRerouted {
				var data struct {
					JobID string `json:"job_id"`
				}
				_ = json.Unmarshal(e.Data, &data) // A later event names the job too.
				w.id = data.JobID
			}
			return yield(e, err)
		}
		err := w.readFirst(body, abort)
		if !w.done && w.id != "" && !isPermanent(err) {
			err = w.run(ctx)
		}
		if err != nil && !w.done {
			yield(Event{}, fmt.Errorf("POST /proxy: %w", err))
		}
	}
}

// readFirst yields the events of a stream that is already open.
func (w *watch) readFirst(body io.Reader, abort context.CancelCauseFunc) error {
	silence := time.AfterFunc(maxSilence, func() { abort(errSilent) })
	defer silence.Stop()
	err := w.read(&idleTimeoutReader{body, silence})
	if w.ended { // If the client closed first, the node might count the result as undelivered.
		silence.Reset(maxLinger)
		_, _ = io.Copy(io.Discard, body)
	}
	return err
}
