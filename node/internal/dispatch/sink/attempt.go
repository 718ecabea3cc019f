// Package sink is the side of the relay to which the dispatcher writes a response.
//
// An Attempt decides what the clients get: the whole response when the attempt has ended, a stream of the response while it
// arrives, or the job's events because the target is slow. A Spool carries the bytes of a stream.
//
//	          response too large or too slow to hold back
//	Pending ------------------------------------------------> Streaming
//	   |      timeout, request may have been executed
//	   |----------------------------------------------------> Overdue
//	   |      timeout, request is safe to send again
//	   '----------------------------------------------------> Cut
//
// Only a direct attempt has a timeout. The package knows nothing about jobs.
package sink

import (
	"context"
	"net/http"
	"net/http/httptrace"
	"net/textproto"
	"sync"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/network/hangup"
	"github.com/aquifer-fleet/aquifer/internal/network/httpcopy"
	"github.com/aquifer-fleet/aquifer/node/internal/dispatch/buffers"
)

// State is what has been decided about an attempt. It changes at most once.
type State uint8

// The states.
const (
	// Pending means that the client has got nothing, so the attempt may still be repeated or sent elsewhere.
	Pending State = iota
	// Streaming means that the client gets the response as it arrives.
	Streaming
	// Overdue means that the attempt goes on without a timeout and without a stream. The client, if there is one, gets the job's events.
	Overdue
	// Cut means that the timeout has cancelled the attempt.
	Cut
)

// holdBack is how long a successful response of unknown length may take to end and still be relayed whole. An API that reports a rate limit
// in the body of a 200 sends that body with the headers.
const holdBack = 10 * time.Millisecond

// Attempt is the sink of one attempt. It is safe for concurrent use.
type Attempt struct {
	// Number counts the job's attempts from 1. The worker sets it before the exchange.
	Number int
	// WebSocket makes the request a WebSocket handshake. It is set before the exchange.
	WebSocket bool
	// Transfer is also set before the exchange.
	Transfer Transfer
	// BorrowsBody is set before the exchange if only the client gets the outcome's body. That may then be pooled; see Lend.
	BorrowsBody bool
	// Client passes HangUp on to the backend of a web request.
	Client hangup.Watch

	body      *Spool
	hints     chan<- http.Header
	committed func(State, *Head)
	flowing   bool // the state is no longer Pending; the writer owns this field
	// settled is set, under mu, when the exchange is over. Settled reads it without mu, which is held while committed runs.
	settled atomic.Bool

	atBackend atomic.Bool // see HangUp

	mu        sync.Mutex // guards what follows, so that exactly one state is chosen
	rules     Rules
	cancel    context.CancelCauseFunc
	timer     *time.Timer
	state     State
	connected bool   // the request may have been written
	head      *Head  // nil until there is a response that may be relayed
	opening   bool   // the offered response has had no output yet
	patient   bool   // see HoldUntilOutput
	abandoned bool   // see Abandon
	held      []byte // the body, while the state is Pending
	lent      []byte // see Lend
}

// Rules are the terms of a direct attempt.
type Rules struct {
	// Timeout limits connecting and the wait for the response's headers; 0 for no limit.
	Timeout time.Duration
	// Idempotent allows the timeout to cancel a request that has been written.
	Idempotent bool
	// Commit is called before the client learns of the state Streaming or Overdue. It may block.
	Commit func()
}

// Head is a response without its body.
type Head struct {
	Attempt  int // Attempt.Number
	Status   int
	Header   http.Header
	Length   int64    // -1 if unknown
	Trailers []string // the announced names
}

// New returns an attempt that streams through body, and passes the headers of 103 responses to hints. It calls committed when the
// state becomes Streaming, with the response, or Overdue. Each argument may be nil.
func New(body *Spool, hints chan<- http.Header, committed func(State, *Head)) *Attempt {
	return &Attempt{body: body, hints: hints, committed: committed}
}

// Begin starts the timeout of a direct attempt and returns the context for the exchange. The timeout cancels it with the cause
// context.DeadlineExceeded.
func (a *Attempt) Begin(ctx context.Context, rules Rules) context.Context {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.rules = rules
	if rules.Timeout > 0 {
		a.timer = time.AfterFunc(rules.Timeout, a.Expire)
	}
	ctx, a.cancel = context.WithCancelCause(ctx)
	return httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: a.gotConn, Got1xxResponse: a.got1xx})
}

func (a *Attempt) gotConn(httptrace.GotConnInfo) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.connected = true
}

func (a *Attempt) got1xx(status int, h textproto.MIMEHeader) error {
	if status == http.StatusEarlyHints {
		select {
		case a.hints <- http.Header(h):
		default: // a hint is optional
		}
	}
	return nil
}

// Offer passes on the headers of a response that may be relayed, and reports whether its body should be written to a.
// A response that is small or an error is held back until the timeout, so that it can still be retried if it breaks or
// turns out to be a rate limit.
//
// The caller reads up to limit bytes of a body that it does not write; a negative limit means all.
func (a *Attempt) Offer(resp *http.Response, limit int64) bool { return a.offer(resp, limit, false) }

func (a *Attempt) offer(resp *http.Response, limit int64, opening bool) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.state != Pending || a.body == nil || a.abandoned {
		return false
	}
	small := resp.ContentLength >= 0 && resp.ContentLength <= Window && (limit < 0 || resp.ContentLength <= limit)
	if direct, kept := a.cancel != nil, a.body.disk != nil; small && !direct && !kept {
		return false // nothing can turn it into a stream, so the clients get it from the outcome
	}
	a.head = &Head{
		Attempt: a.Number, Status: resp.StatusCode, Header: resp.Header, Length: resp.ContentLength, Trailers: httpcopy.Names(resp.Trailer),
	}
	a.body.expect(resp.ContentLength)
	switch {
	case resp.ContentLength > Window:
		a.stream()
	case resp.ContentLength < 0 && opening:
		a.opening = true
		a.expireAfter(a.openingTime())
	case resp.ContentLength < 0 && resp.StatusCode < http.StatusBadRequest:
		a.expireAfter(holdBack)
	}
	return true
}

// Write adds to the body of the offered response, and starts the stream once more than Window bytes have arrived. While the
// spool is full, it waits for the client, for ctx, or for the deadline unless that is zero. It returns ErrNoClient if the client has left.
func (a *Attempt) Write(ctx context.Context, b []byte, deadline time.Time) error {
	if !a.flowing {
		if held := a.hold(b); held {
			return nil
		}
		a.flowing = true
	}
	return a.body.write(ctx, b, deadline)
}

// hold adds b to the body that is held back. If that is not possible, it starts the stream and returns false.
func (a *Attempt) hold(b []byte) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.abandoned {
		return true
	}
	limit := Window
	if a.opening {
		limit = maxOpeningBytes
	}
	if a.state != Pending || len(a.held)+len(b) > limit {
		a.stream()
		return false
	}
	a.held = buffers.Append(a.held, b)
	return true
}

// expireAfter replaces the timer. The caller holds a.mu.
func (a *Attempt) expireAfter(d time.Duration) {
	a.stopTimer()
	head := a.head
	a.timer = time.AfterFunc(d, func() {
		a.mu.Lock()
		defer a.mu.Unlock()
		if a.head == head && !a.settled.Load() { // the response may have been withdrawn while the timer fired
			a.stream()
		}
	})
}

// Expire acts as if the timeout had passed.
func (a *Attempt) Expire() {
	a.mu.Lock()
	defer a.mu.Unlock()
	switch {
	case a.settled.Load() || a.state != Pending:
	case a.head != nil:
		a.stream()
	case a.connected && !a.rules.Idempotent:
		a.commit(Overdue)
	default:
		a.state = Cut
		a.cancel(context.DeadlineExceeded)
	}
}

// stream starts the stream, or lets the attempt go on alone if the client has left.
func (a *Attempt) stream() {
	switch {
	case a.state != Pending || a.abandoned:
	case !a.body.hasClient():
		a.commit(Overdue)
	default:
		a.commit(Streaming)
	}
}

func (a *Attempt) commit(s State) {
	a.state = s
	a.release()
	if a.rules.Commit != nil {
		a.rules.Commit()
	}
	if a.committed != nil {
		a.committed(s, a.head)
	}
}

// release passes the body that was held back to the spool.
func (a *Attempt) release() {
	if len(a.held) > 0 {
		a.body.start(a.held)
		a.held = nil
	}
}

func (a *Attempt) stopTimer() {
	if a.timer != nil {
		a.timer.Stop()
	}
}

// Lend records that the outcome's body is a pooled buffer.
func (a *Attempt) Lend(body []byte) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.lent = body
}

// FreeBody frees the buffer of Lend. Nothing may use the outcome's body afterwards.
func (a *Attempt) FreeBody() {
	a.mu.Lock()
	defer a.mu.Unlock()
	buffers.Free(a.lent)
	a.lent = nil
}

// IsStreaming reports whether the state is Streaming.
func (a *Attempt) IsStreaming() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.state == Streaming
}

// HasReader reports whether a client is still there to read the body.
func (a *Attempt) HasReader() bool {
	if a.body == nil {
		return false
	}
	a.body.mu.Lock()
	defer a.body.mu.Unlock()
	return len(a.body.readers) > 0
}

// Settled reports whether the exchange is over.
func (a *Attempt) Settled() bool { return a.settled.Load() }

// Settle ends the exchange and returns the state, which no longer changes. A nil Attempt is Pending.
func (a *Attempt) Settle() State {
	if a == nil {
		return Pending
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.settled.Store(true)
	a.release()
	a.stopTimer()
	if a.cancel != nil {
		a.cancel(nil)
	}
	return a.state
}
