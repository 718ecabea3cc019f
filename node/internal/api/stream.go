package api

import (
	"context"
	"errors"
	"math"
	"net/http"
	"strconv"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/caller"
	"github.com/aquifer-fleet/aquifer/internal/disk/tempfile"
	"github.com/aquifer-fleet/aquifer/node/events"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/fleetjobs"
	"github.com/aquifer-fleet/aquifer/node/job"
)

const (
	// heartbeat is the longest time that a stream stays idle. Proxies close connections that are idle for too long.
	heartbeat = 15 * time.Second
	// positionInterval is how often a stream reports the queue position of a waiting job.
	positionInterval = 2 * time.Second
)

// stream serves GET /jobs/{id}/stream, which sends a job's events until the job finishes.
func (h *handler) stream(w http.ResponseWriter, r *http.Request, id job.ID) int {
	observe, err := observeParam(r)
	if err != nil {
		return h.fail(w, r, err)
	}
	if user := caller.User(r.Context()); user != "" && h.Via != nil {
		ctx, cancel := context.WithCancel(r.Context())
		defer cancel()
		defer h.Via.OnRevoked(user, time.Now(), cancel)()
		r = r.WithContext(ctx)
	}
	return h.atHolder(w, r, id, func() (int, error) {
		live := h.Hub.Subscribe(id) // subscribe before reading the job, so that no event is missed
		defer live.Close()
		s, err := h.Jobs.Get(r.Context(), id)
		if err != nil {
			return 0, err
		}
		return h.streamHere(w, r, s, live, observe), nil
	})
}

// streamHere sends the events of a job of this node.
func (h *handler) streamHere(
	w http.ResponseWriter, r *http.Request, s job.Snapshot, live *events.Subscription, observe bool,
) int {
	if observe {
		w.Header().Set("X-Aqueduct-Observe", "true")
	}
	lastID := r.Header.Get("Last-Event-ID")
	if at := events.CursorAt(s); at.Ended && lastID == strconv.Itoa(at.Seq) {
		w.WriteHeader(http.StatusNoContent) // stops an EventSource from reconnecting
		return http.StatusNoContent
	}
	if r.Method == http.MethodHead {
		newSSE(w, r)
		return http.StatusOK
	}
	js := jobStream{
		handler: h, live: live, source: events.Follow(live, h.Delivery.Of(s.Job).Apply(s), lastID),
		tracker:  newQueueTracker(s),
		replayed: s.State.Phase().Ended(), observe: observe, stored: s,
	}
	return js.serve(w, r)
}

// observeAsAdmin makes an operator's stream observe, so that it never takes an application's webhook. It edits the query,
// because the job's node does not get the token.
func observeAsAdmin(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, err := observeParam(r); err == nil && caller.IsAdmin(r.Context()) {
			r = r.Clone(r.Context())
			params := r.URL.Query()
			params.Set("observe", "true")
			r.URL.RawQuery = params.Encode()
		}
		next.ServeHTTP(w, r)
	})
}

// observeParam reports whether the client only observes the job.
func observeParam(r *http.Request) (bool, error) {
	params := r.URL.Query()
	value := params.Get("observe")
	if params.Has("observe") && value != "true" && value != "false" {
		return false, fault.New(fault.Invalid, "observe must be true or false, got %q", value)
	}
	return value == "true", nil
}

// jobStream streams the events of one job to one client. The request's goroutine owns it.
type jobStream struct {
	handler *handler
	out     *sse
	live    *events.Subscription
	source  *events.Stream
	tracker queueTracker
	stored  job.Snapshot // the job when the stream began, or zero
	// replayed is set if the job finished before the stream began. The client then gets the stored result, which may be
	// truncated, so the stream does not confirm delivery.
	replayed bool
	// observe is set if the stream must neither replace nor delay the job's webhook.
	observe bool
	// first, if not nil, is sent before the job's events.
	first *events.Event
}

// serve writes the event stream as the response.
func (js *jobStream) serve(w http.ResponseWriter, r *http.Request) int {
	js.handler.metrics.streams.Inc()
	defer js.handler.metrics.streams.Dec()
	js.out = newSSE(w, r)
	if !js.stored.State.Result.KeptWhole() {
		js.stored = job.Snapshot{} // a stream may last an hour, and must not hold the request
	}
	js.run(r.Context())
	return http.StatusOK
}

// run sends events until the job finishes, the client disconnects, the node shuts down or StreamLife has passed. A write
// error ends the stream silently.
func (js *jobStream) run(ctx context.Context) {
	if js.out.open() != nil || js.first != nil && js.out.event(*js.first) != nil {
		return
	}
	end := time.Now().Add(js.handler.StreamLife)
	nextPosition := time.Now().Add(positionInterval)
	for {
		last := js.source.Last()
		e, err := js.next(ctx, earliest(end, nextPosition, js.out.lastWrite.Add(heartbeat)))
		now := time.Now()
		switch {
		case err == nil && e.Name == events.NameClosing: // the job has moved
			js.live.Close()
			js.handler.followMoved(ctx, js.out, js.tracker.entry.ID, strconv.Itoa(last), js.observe)
			return
		case err == nil:
			js.tracker.update(e)
			if e.Terminal() {
				js.finish(ctx, e)
				return
			}
			err = js.out.event(e)
		case errors.Is(err, events.ErrClosed):
			_ = js.out.closing(events.Closing(js.source.Last(), events.ClosingShutdown))
			return
		case !errors.Is(err, context.DeadlineExceeded) || ctx.Err() != nil:
			return
		case !now.Before(end):
			_ = js.out.closing(events.Closing(js.source.Last(), events.ClosingLifeLimit))
			return
		case !now.Before(nextPosition):
			nextPosition = now.Add(positionInterval)
			err = js.position(ctx)
		default:
			err = js.out.comment()
		}
		if err != nil {
			return
		}
	}
}

// next returns the next event, or context.DeadlineExceeded if none arrives before wake.
func (js *jobStream) next(ctx context.Context, wake time.Time) (events.Event, error) {
	ctx, cancel := context.WithDeadline(ctx, wake)
	defer cancel()
	return js.source.Next(ctx)
}

// finish sends the terminal event. It marks the result as delivered once the client's TCP stack has acknowledged it.
func (js *jobStream) finish(ctx context.Context, e events.Event) {
	if js.observe {
		encoded, _ := e.Data.(*tempfile.Body)
		defer encoded.Retain().Release()
		js.live.Close() // the webhook waits for the job's subscribers
	}
	if js.sendResult(ctx, e) == nil && !js.replayed && !js.observe && waitAcked(ctx, js.out.conn) {
		js.live.Confirm()
	}
}

// sendResult sends the terminal event, with the whole stored result if the job had ended before the stream began.
func (js *jobStream) sendResult(ctx context.Context, e events.Event) error {
	s, body, err := js.handler.ResultBodies.Open(ctx, js.stored, math.MaxInt64)
	if err != nil {
		return err
	}
	if body == nil {
		return js.out.event(e)
	}
	defer body.Close()
	return js.out.streamed(events.Terminal(s, nil), body)
}

// position sends the job's queue position if the job is waiting in its queue. If the lookup fails, the next interval tries
// again.
func (js *jobStream) position(ctx context.Context) error {
	e, ok := js.tracker.find(ctx, js.handler.Jobs)
	if !ok {
		return js.heartbeatIfDue()
	}
	at, ok, err := js.handler.Standing(ctx, e)
	if err != nil || !ok {
		return js.heartbeatIfDue()
	}
	return js.out.event(events.Position(e.ID, js.source.Last(), at.Position, fleetjobs.ETAMS(at)))
}

// heartbeatIfDue sends a keep-alive if the stream has been idle for the heartbeat interval.
func (js *jobStream) heartbeatIfDue() error {
	if time.Since(js.out.lastWrite) < heartbeat {
		return nil
	}
	return js.out.comment()
}

// queueTracker tracks a job's queue entry from the events that the stream has sent.
type queueTracker struct {
	entry job.Entry // Order is 0 if unknown
	// due is when a job that waits for a retry rejoins its queue, in Unix ms.
	due int64
	// inFlight is set while an attempt is in progress.
	inFlight bool
}

func newQueueTracker(s job.Snapshot) queueTracker {
	return queueTracker{entry: job.Entry{Lane: s.Job.Lane(), Order: s.State.Order, ID: s.Job.ID}, due: s.NotBefore()}
}

// update applies an event that the stream is about to send.
func (p *queueTracker) update(e events.Event) {
	switch d := e.Data.(type) {
	case events.DispatchingData:
		p.inFlight = true
	case events.RetryingData:
		p.inFlight, p.due, p.entry.Order = false, d.RetryAt, 0
	}
}

// find returns the job's queue entry, and false if the job cannot be waiting in its queue. A retry gives the job a new
// entry, which find reads from the store.
func (p *queueTracker) find(ctx context.Context, jobs fleetjobs.Jobs) (job.Entry, bool) {
	if p.inFlight || time.Now().UnixMilli() < p.due {
		return p.entry, false
	}
	if p.entry.Order == 0 {
		s, err := jobs.Get(ctx, p.entry.ID)
		if err != nil {
			return p.entry, false
		}
		p.entry.Order = s.State.Order
	}
	return p.entry, p.entry.Order != 0
}

func earliest(a time.Time, others ...time.Time) time.Time {
	for _, b := range others {
		if b.Before(a) {
			a = b
		}
	}
	return a
}
