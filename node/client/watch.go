package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"math/rand/v2"
	"mime"
	"net/http"
	"net/url"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/backoff"
	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node/events"
	"github.com/aquifer-fleet/aquifer/node/fault"
)

const (
	// maxSilence is how long a stream may be silent before it counts as dead. A node writes every 15 s.
	maxSilence = 45 * time.Second
	// maxLinger is how long to wait for the server to end a stream whose last event was read.
	maxLinger = time.Second
	// The delay between reconnects doubles from minBackoff to maxBackoff, unless the server asks for a longer one.
	minBackoff = time.Second
	maxBackoff = 30 * time.Second
)

// Event is one event of a job's stream.
type Event struct {
	ID   string // pass it to Watch to resume after this event
	Name string // one of the names in package events
	Data []byte // JSON
}

// Decode returns the data as a struct of package events. ok is false if that package does not know the event's name.
func (e Event) Decode() (data any, ok bool, err error) { return events.Decode(e.Name, e.Data) }

// Terminal reports whether the event is the job's last.
func (e Event) Terminal() bool { return events.Event{Name: e.Name}.Terminal() }

// Watch iterates over a job's events and stops after the terminal event. lastID is the ID of the last event that the caller
// has seen, or empty to start from the beginning.
//
// Watch resumes a broken stream after the last event received. It yields an error and stops when ctx ends, when the first
// request fails, when a later request is rejected permanently, or when Reconnects consecutive attempts yield no event. A gap
// event means that some events were lost. Closing events are not yielded.
//
// The node skips the webhook of a job whose result Watch receives as the job finishes. Observe leaves the webhook alone.
func (c *Client) Watch(ctx context.Context, id, lastID string) iter.Seq2[Event, error] {
	return c.jobEvents(ctx, id, lastID, nil)
}

// Observe is like Watch, but the job's webhook is still delivered.
func (c *Client) Observe(ctx context.Context, id, lastID string) iter.Seq2[Event, error] {
	return c.jobEvents(ctx, id, lastID, url.Values{"observe": {"true"}})
}

func (c *Client) jobEvents(ctx context.Context, id, lastID string, query url.Values) iter.Seq2[Event, error] {
	return func(yield func(Event, error) bool) {
		w := watch{client: c, id: id, query: query, yield: yield, dec: newDecoder(c.MaxBytes)}
		w.dec.id = lastID
		if err := w.run(ctx); err != nil {
			yield(Event{}, err)
		}
	}
}

// watch is the state of one call of Watch. The iterating goroutine owns it.
type watch struct {
	client   *Client
	id       string
	query    url.Values
	yield    func(Event, error) bool
	dec      *decoder
	opened   bool // a request has returned a stream
	ended    bool // the terminal event was read
	done     bool // the job has finished, or the caller stopped iterating
	failures int  // attempts in a row without an event
}

// run follows the job, reconnecting as needed.
func (w *watch) run(ctx context.Context) error {
	for {
		err := w.follow(ctx)
		switch {
		case w.done:
			return nil
		case ctx.Err() != nil:
			return ctx.Err()
		case !w.opened || isPermanent(err) || w.failures >= w.client.Reconnects:
			return err
		}
		if !ctxtime.Sleep(ctx, w.backoff(err)) {
			return ctx.Err()
		}
		w.failures++
	}
}

// follow opens one stream and reads it. It returns an error if the stream ends before the job does.
func (w *watch) follow(ctx context.Context) (err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	q := request{
		method: http.MethodGet, path: pathOf(w.id) + "/stream", query: w.query,
		header: http.Header{"Accept": {"text/event-stream"}},
	}
	if w.dec.id != "" {
		q.header["Last-Event-Id"] = []string{w.dec.id}
	}
	silence := time.AfterFunc(maxSilence, func() { cancel(errSilent) })
	defer silence.Stop()
	resp, err := w.client.send(ctx, q)
	if err != nil {
		return cause(ctx, err)
	}
	defer func() { err = errors.Join(err, hangUp(resp, cancel)) }()
	switch kind, _, _ := mime.ParseMediaType(resp.Header.Get("Content-Type")); {
	case resp.StatusCode == http.StatusNoContent:
		w.done = true // the caller has already seen the terminal event
		return nil
	case resp.StatusCode != http.StatusOK:
		return w.client.responseError(q, resp)
	case kind != "text/event-stream":
		return fmt.Errorf("%s: %w: type %q is not a stream", q, ErrForeign, kind)
	}
	w.opened = true
	if err := w.read(&idleTimeoutReader{resp.Body, silence}); err != nil {
		return fmt.Errorf("%s: %w", q, cause(ctx, err))
	}
	if w.ended {
		// Wait for the server to end the stream. If the client closed first, the node might count the result as undelivered.
		silence.Reset(maxLinger)
		_, _ = io.Copy(io.Discard, resp.Body)
	}
	return nil
}

// hangUp ends a response at once. After Close alone, net/http reads on for a while to reuse the connection. The node would count a
// result in that time as delivered, and send no webhook.
func hangUp(resp *http.Response, cancel context.CancelCauseFunc) error {
	cancel(nil)
	return resp.Body.Close()
}

// errSilent is the error for a stream that sent nothing for maxSilence.
var errSilent = fmt.Errorf("silent for %v", maxSilence)

func cause(ctx context.Context, err error) error {
	if errors.Is(context.Cause(ctx), errSilent) {
		return errSilent
	}
	return err
}

// read yields the events of one stream.
func (w *watch) read(r io.Reader) error {
	w.dec.attach(r)
	for {
		f, err := w.dec.next()
		if err != nil {
			return err
		}
		w.failures = 0
		if f.name == events.NameClosing {
			continue
		}
		e := Event{ID: f.id, Name: f.name, Data: f.data}
		w.ended = e.Terminal()
		if !w.yield(e, nil) || w.ended {
			w.done = true
			return nil
		}
	}
}

// isPermanent reports whether reconnecting cannot help after err.
func isPermanent(err error) bool {
	if errors.Is(err, errTooLarge) {
		return true
	}
	var e *Error
	if !errors.As(err, &e) {
		return false
	}
	switch e.Fault.Kind {
	case fault.Overloaded, fault.Draining, fault.Unavailable, fault.Internal:
		return false
	default:
		return true
	}
}

// backoff returns the delay before the next reconnect. It grows exponentially and honors the server's retry value and
// Retry-After.
func (w *watch) backoff(err error) time.Duration {
	d := max(backoff.Delay(w.failures, minBackoff, maxBackoff), w.dec.retry)
	if w.failures == 0 && w.dec.retry > 0 {
		d = w.dec.retry
	}
	if e, ok := errors.AsType[*Error](err); ok {
		d = max(d, e.Fault.RetryAfter)
	}
	return backoff.Jitter(d, rand.Float64()) // so that the clients of a restarted node do not reconnect all at once
}

// idleTimeoutReader aborts a stream when a single Read blocks for maxSilence.
type idleTimeoutReader struct {
	io.Reader
	silence *time.Timer
}

func (a *idleTimeoutReader) Read(p []byte) (int, error) {
	a.silence.Reset(maxSilence)
	defer a.silence.Stop() // time that the caller of Watch spends on an event does not count
	return a.Reader.Read(p)
}
