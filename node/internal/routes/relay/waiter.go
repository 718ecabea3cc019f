package relay

import (
	"cmp"
	"net/http"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/node/internal/dispatch/sink"
	"github.com/aquifer-fleet/aquifer/node/internal/worker"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// Observer learns of the attempts of a waiter's job before the waiter's State shows them. It also learns the rest of an attempt
// during which the waiter has left. Its methods must not call this package, and only Committed may block.
type Observer interface {
	Began()
	// Committed reports that the attempt has become sink.Streaming, with head, or sink.Overdue.
	Committed(state sink.State, head *sink.Head)
	Ended(a worker.Answer)
}

// NopObserver ignores the attempts.
type NopObserver struct{}

func (NopObserver) Began()                           {} //nolint:revive // see Observer
func (NopObserver) Committed(sink.State, *sink.Head) {} //nolint:revive // see Observer
func (NopObserver) Ended(worker.Answer)              {} //nolint:revive // see Observer

// MaxWait is how long a request for a job's response waits for its start.
const MaxWait = 15 * time.Minute

// State is what the attempts of a job have produced for one waiter.
type State struct {
	// Response is the job's response, once it has begun.
	Response *Response
	InFlight bool
	// Overdue means that the attempt goes on, but that its response will not be streamed.
	Overdue bool
	// Lost means that the response is a stream whose start the spool no longer has.
	Lost bool
	// Ended counts the attempts that have ended.
	Ended int
}

// Waiter is a client that waits for the response of a job. It is safe for concurrent use.
type Waiter struct {
	// Hints, if set before Join, receives the headers of the 103 responses to a direct attempt.
	Hints chan http.Header
	// Resumable, if set before Join, keeps the response for a later waiter even if the job does not ask for that.
	Resumable bool
	// WebSocket, if set before Join, makes the job's attempts WebSocket handshakes. The job must have no other waiter. The store
	// does not have this mark, so neither a redrive nor another node can open a socket that no client takes.
	WebSocket bool
	// MayStand, if set before Join, is the sink.Transfer.MayStand of the job's attempts.
	MayStand bool
	// Pauses, if set before Join, decides how long the client may stop reading a stream.
	Pauses sink.PausePolicy

	clients  *Clients
	observer Observer
	changed  chan struct{}

	// Clients.mu guards the following fields.
	id           job.ID
	state        State
	reader       *sink.Reader // of the latest attempt
	left, parked bool
}

// NewWaiter returns a waiter that has not joined a job. o may be nil. The caller must call Leave.
func (c *Clients) NewWaiter(o Observer) *Waiter {
	if o == nil {
		o = NopObserver{}
	}
	return &Waiter{clients: c, observer: o, changed: make(chan struct{}, 1)}
}

// Join makes w a receiver of the job's response. It does nothing after Leave.
func (w *Waiter) Join(id job.ID) {
	c := w.clients
	c.mu.Lock()
	defer c.mu.Unlock()
	e := c.callOf(id)
	w.id, e.waiters = id, append(e.waiters, w)
	if a := cmp.Or(e.attempt, e.retained); a != nil {
		w.attach(a)
		w.stream(a)
		w.state.InFlight = e.attempt != nil
	}
	c.prune(id, e)
}

// attach opens the body of an attempt. The caller holds Clients.mu, as for the next four methods.
func (w *Waiter) attach(a *attempt) {
	w.state.InFlight = true
	if a.spool != nil && w.present() && w.state.Response == nil {
		w.reader = a.spool.Open()
	}
}

// stream gives w the attempt's response if that is a stream.
func (w *Waiter) stream(a *attempt) {
	h := a.head
	w.state.Lost = h != nil && w.reader == nil
	if h != nil && w.reader != nil && w.state.Response == nil {
		if w.Pauses != nil {
			w.reader.AllowPauses(w.Pauses)
		}
		w.state.Response = a.streamTo(w.reader)
	}
}

func (w *Waiter) present() bool { return !w.left && !w.parked }

func (w *Waiter) detach() {
	if w.reader != nil {
		w.reader.Close()
		w.reader = nil
	}
}

func (w *Waiter) notify() {
	chans.Notify(w.changed)
}

// Changed has a token if State may have changed.
func (w *Waiter) Changed() <-chan struct{} { return w.changed }

// State returns the current state.
func (w *Waiter) State() State {
	w.clients.mu.Lock()
	defer w.clients.mu.Unlock()
	return w.state
}

// Leave ends the wait and closes the stream or the socket of the response. It may be called more than once.
func (w *Waiter) Leave() {
	c := w.clients
	c.mu.Lock()
	defer c.mu.Unlock()
	if r := w.state.Response; r != nil && !w.left {
		r.Close()
	}
	w.left = true
	w.detach()
	if e := c.calls[w.id]; e != nil {
		if !e.leftAt.IsZero() {
			e.leftAt = time.Now()
		}
		c.prune(w.id, e)
	}
}

// Park keeps the job of a client that has gone from being cancelled for lack of a waiter. w gets no response any more.
//
// suspend is called with true whenever the job has no other client, and with false when it gets one or w leaves. It must not call
// this package.
func (w *Waiter) Park(suspend func(bool)) {
	w.clients.mu.Lock()
	defer w.clients.mu.Unlock()
	w.parked, w.state.Response = true, nil
	w.detach()
	e := w.clients.calls[w.id]
	e.leftAt, e.suspend = time.Now(), suspend
	e.updateSuspension()
}

// Unattended returns how long the job of a parked waiter has had no client, or 0 if it has one.
func (w *Waiter) Unattended() time.Duration {
	w.clients.mu.Lock()
	defer w.clients.mu.Unlock()
	e := w.clients.calls[w.id]
	if e == nil || slices.ContainsFunc(e.waiters, (*Waiter).present) {
		return 0
	}
	return max(time.Since(e.leftAt), 1)
}

// Reject leaves, and calls discard unless another client waits for the job. No attempt begins meanwhile. If the state is no longer
// seen, or an attempt is in flight, Reject does nothing and returns false.
func (w *Waiter) Reject(seen State, discard func()) bool {
	c := w.clients
	c.mu.Lock()
	defer c.mu.Unlock()
	if w.state != seen || seen.InFlight {
		return false
	}
	e := c.callOf(w.id)
	w.left = true
	if !e.rejected && !slices.ContainsFunc(e.waiters, func(other *Waiter) bool { return !other.left }) {
		e.rejected = true
		c.mu.Unlock()
		discard()
		c.mu.Lock()
		e.rejected = false
	}
	c.prune(w.id, e)
	return true
}
