// Package relay delivers a target's response to the clients that wait for it: those of POST /proxy and of named routes.
//
// A client's goroutine joins its job as a Waiter. The worker finds the job's waiters by ID in Clients, and writes the response to
// the sink that it gets there. Each waiter then has a Response, whole or as a stream, and writes it to its connection.
//
// If the response may get a second reader, its spool keeps it from the first byte, and a waiter that joins later reads it from
// there. After its end it stays for a while, unless the job store has all of it (retention.go).
//
// A web request has one client, which makes the attempt itself, and so needs no Waiter (web.go).
//
// The package holds no policy. Packages proxy and routes decide how long a client waits, and what it gets instead of a response.
package relay

import (
	"container/list"
	"errors"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/aquifer-fleet/aquifer/node/internal/dispatch/sink"
	"github.com/aquifer-fleet/aquifer/node/internal/worker"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// Config configures Clients.
type Config struct {
	// MemoryBytes limits the memory of the responses that clients are still reading. 0 means no limit.
	MemoryBytes int64
	// ReadAheadBytes is how far a stream is read ahead of a client that stalls, within MemoryBytes. With 0, a direct attempt is
	// not streamed.
	ReadAheadBytes int64
	Spool          SpoolConfig
	// Registerer registers the metrics. It may be nil.
	Registerer prometheus.Registerer
}

// Clients holds the waiters of all jobs, and implements worker.Clients. It is safe for concurrent use.
type Clients struct {
	// Budget is the memory of the responses that clients are still reading.
	Budget *Budget
	cfg    Config
	disk   *sink.Disk

	mu       sync.Mutex // guards what follows, what it points to, and the marked fields of every waiter
	calls    map[job.ID]*call
	retained list.List // of *call, oldest first
}

// call is the state of a job that has waiters, an attempt in flight or a retained response, or is being rejected.
type call struct {
	waiters  []*Waiter // an attempt keeps those that leave, because their observers need its end
	attempt  *attempt  // nil between attempts
	rejected bool      // the job is being discarded, so no attempt may begin
	leftAt   time.Time // when a client last left; set only if a waiter is parked

	suspend   func(bool) // the argument of the latest Park
	suspended bool       // what suspend was last called with

	retained *attempt      // the last attempt, while its spool keeps the response
	position *list.Element // in Clients.retained
	expiry   *time.Timer
}

// attempt is the response of one attempt.
type attempt struct {
	id      job.ID
	relayed bool // job.Job.Relayed
	keep    bool // the spool keeps the response for later readers
	sink    *sink.Attempt
	spool   *sink.Spool // nil if no client can take a stream
	head    *sink.Head  // set once the response is a stream
	trailer http.Header // set before the spool ends
}

// New returns an empty Clients.
func New(c Config) *Clients {
	clients := &Clients{Budget: newBudget(c.MemoryBytes, c.Registerer), cfg: c, calls: make(map[job.ID]*call)}
	clients.disk = clients.newDisk()
	return clients
}

// HasWaiter reports whether a client waits for a job, or is expected to repeat its call.
func (c *Clients) HasWaiter(id job.ID) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	e := c.calls[id]
	return e != nil && len(e.waiters) > 0
}

// callOf returns the call of a job, and adds one if there is none. The caller holds c.mu.
func (c *Clients) callOf(id job.ID) *call {
	e := c.calls[id]
	if e == nil {
		e = new(call)
		c.calls[id] = e
	}
	return e
}

// prune removes the waiters that have left, and then the call if it holds no state. The caller holds c.mu.
func (c *Clients) prune(id job.ID, e *call) {
	e.updateSuspension()
	if e.attempt != nil {
		return
	}
	e.waiters = slices.DeleteFunc(e.waiters, func(w *Waiter) bool { return w.left })
	if len(e.waiters) == 0 && !e.rejected && e.retained == nil {
		delete(c.calls, id)
	}
}

// updateSuspension suspends the job while all of its waiters are parked. The caller holds Clients.mu.
func (e *call) updateSuspension() {
	if e.suspend == nil {
		return
	}
	parked := slices.ContainsFunc(e.waiters, func(w *Waiter) bool { return w.parked && !w.left })
	unclaimed := parked && !slices.ContainsFunc(e.waiters, (*Waiter).present)
	if unclaimed != e.suspended {
		e.suspended = unclaimed
		e.suspend(unclaimed)
	}
}

// Begin implements worker.Clients.
func (c *Clients) Begin(j *job.Job) (_ *sink.Attempt, reason string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	e := c.callOf(j.ID)
	switch {
	case e.rejected:
		return nil, job.ReasonNotExecuted
	case len(e.waiters) == 0 && j.EndsWithClient():
		c.prune(j.ID, e)
		return nil, job.ReasonCancelled
	}
	a := &attempt{id: j.ID, relayed: j.Relayed()}
	a.keep = j.KeepsResponse() || slices.ContainsFunc(e.waiters, func(w *Waiter) bool { return w.Resumable })
	if readAhead := c.cfg.ReadAheadBytes; a.keep || a.relayed || readAhead > 0 {
		a.spool = sink.NewSpool(readAhead, c.Budget)
	}
	if a.keep {
		a.spool.Keep(c.disk)
	}
	e.attempt = a
	var hints chan<- http.Header
	webSocket, mayStand := false, false
	for _, w := range e.waiters {
		w.observer.Began()
		w.attach(a)
		webSocket = webSocket || w.WebSocket
		mayStand = mayStand || w.MayStand
		if w.Hints != nil {
			hints = w.Hints
		}
	}
	a.sink = sink.New(a.spool, hints, func(state sink.State, head *sink.Head) { c.committed(e, state, head) })
	a.sink.WebSocket, a.sink.Transfer.MayStand = webSocket, mayStand
	return a.sink, ""
}

// committed gives the waiters the stream of an attempt, or lets them know that they get none.
func (c *Clients) committed(e *call, state sink.State, head *sink.Head) {
	for _, w := range c.waitersOf(e) {
		w.observer.Committed(state, head)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if state == sink.Streaming {
		e.attempt.head = head
	}
	for _, w := range e.waiters {
		w.state.Overdue = state == sink.Overdue
		w.stream(e.attempt)
		w.notify()
	}
}

// waitersOf returns the waiters of a call with an attempt in flight. Until the attempt ends, their list only grows.
func (c *Clients) waitersOf(e *call) []*Waiter {
	c.mu.Lock()
	defer c.mu.Unlock()
	return e.waiters
}

var errBroken = errors.New("the target's response broke off")

// End implements worker.Clients.
func (c *Clients) End(id job.ID, answer worker.Answer) {
	c.mu.Lock()
	defer c.mu.Unlock()
	e := c.callOf(id)
	a := e.attempt // nil if a direct attempt was never sent
	final := isFinal(&answer)
	if a != nil && a.spool != nil {
		a.trailer = answer.Trailer
		c.endSpool(e, answer, final && (answer.Recorded || a.relayed))
	}
	for _, w := range e.waiters {
		w.observer.Ended(answer)
		if w.state.Response == nil {
			w.detach()
			if final && !answer.Truncated && w.present() {
				w.state.Response = takeResponse(&answer)
			}
		}
		w.state.InFlight, w.state.Lost = false, false
		w.state.Ended++
		w.notify()
	}
	closeSocket(answer.Socket) // its client has left
	closeSocket(answer.Standing)
	e.attempt = nil
	c.prune(id, e)
}

// endSpool ends the body of a call's attempt, and retains it if it is complete and still needed. The caller holds c.mu, which
// endSpool may release meanwhile.
func (c *Clients) endSpool(e *call, answer worker.Answer, complete bool) {
	a, retain := e.attempt, false
	if a.keep && complete {
		c.mu.Unlock()
		retain = c.flush(a, answer)
		c.mu.Lock()
	}
	if complete {
		a.spool.End(nil)
	} else {
		a.spool.End(errBroken)
	}
	if retain {
		c.retain(e, a, answer)
	} else if a.keep {
		a.spool.Drop()
	}
}
