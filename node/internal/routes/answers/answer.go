package answers

import (
	"context"
	"net/http"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/routes/relay"
)

const (
	// holdTime is how long an answer waits for a client that has vanished.
	holdTime = 5 * time.Minute
	// overlapTime is how long a connection outlasts the start of its replacement, which the client may yet discard.
	overlapTime = 2 * time.Second
)

// Answer is a marked request and its response. It is safe for concurrent use.
type Answer struct {
	table   *Table
	request Request
	arrived time.Time
	ctx     context.Context
	cancel  context.CancelFunc
	decided chan struct{} // closed when kept is set, or the request has ended without it
	failure error         // the argument of End; set before decided is closed

	// Table.mu guards the following fields.
	secretHash  string
	connections []*Connection // oldest first
	abandon     func()        // nil until the request is running
	expiry      *time.Timer   // nil while there is a connection
	interrupted bool          // the first connection may have failed
	delivered   bool          // a connection has taken the response to its end
	wasResumed  bool

	kept     *relay.Kept // nil before the response; never replaced
	header   http.Header // of a resumed response
	status   int
	encoded  bool
	filling  bool
	hasBytes bool
	bytes    int64 // what the body has been charged
}

// Context returns the context of the request. It ends with a cancellation, or when the client has been away for too long.
func (a *Answer) Context() context.Context { return a.ctx }

// SetRunning records that an attempt has begun, so that the request outlives its client. abandon is called when that client vanishes.
// With nil, the request waits in the queue again.
func (a *Answer) SetRunning(abandon func()) {
	a.table.mu.Lock()
	defer a.table.mu.Unlock()
	if a.abandon = abandon; abandon == nil && len(a.connections) == 0 {
		a.remove()
	}
}

// End records that the request has ended. err is why it has no response, or nil.
func (a *Answer) End(err error) {
	a.table.mu.Lock()
	defer a.table.mu.Unlock()
	a.abandon = nil // it refers to the whole request
	if a.kept == nil {
		a.failure = err
		close(a.decided)
		a.remove()
	}
}

// Cancel ends the request as a hang-up would, and deletes the answer.
func (a *Answer) Cancel() {
	a.Attach(func() {}) // cuts a connection on which a write is blocked
	a.table.mu.Lock()
	defer a.table.mu.Unlock()
	a.remove()
}

// listed reports whether a client can still find the answer. The caller holds Table.mu, as for unlist, remove and lose.
func (a *Answer) listed() bool { return a.table.byID[a.request.ID] == a }

// unlist frees the answer's ID and its bytes. Its request then ends with its last connection.
func (a *Answer) unlist() {
	if !a.listed() {
		return
	}
	delete(a.table.byID, a.request.ID)
	a.table.charge(a.request, usage{-1, -a.bytes})
	a.stopExpiry()
	if a.kept != nil && !a.filling {
		go a.kept.Spool().Drop() // it erases the blocks on the disk
	}
}

func (a *Answer) remove() {
	a.unlist()
	a.cancel()
}

// lose removes an answer that no client has cancelled.
func (a *Answer) lose() {
	if a.listed() && !a.delivered {
		a.table.lost[a.request.Route]++
	}
	a.remove()
}

// hold starts or restarts the wait for a client. The caller holds Table.mu.
func (a *Answer) hold() {
	a.stopExpiry()
	var timer *time.Timer
	timer = time.AfterFunc(holdTime, func() {
		a.table.mu.Lock()
		defer a.table.mu.Unlock()
		if a.expiry == timer {
			a.lose()
		}
	})
	a.expiry = timer
}

func (a *Answer) stopExpiry() {
	if a.expiry != nil {
		a.expiry.Stop()
		a.expiry = nil
	}
}

// Connection is a request on which a client waits for an answer or reads it.
type Connection struct {
	answer *Answer
	cut    func()
}

// Attach adds a connection, and soon cuts the earlier ones, which may have failed silently. cut must not block, and is not called
// after Detach.
func (a *Answer) Attach(cut func()) *Connection {
	a.table.mu.Lock()
	defer a.table.mu.Unlock()
	c := &Connection{answer: a, cut: cut}
	if len(a.connections) > 0 {
		time.AfterFunc(overlapTime, c.cutEarlier)
	}
	a.connections = append(a.connections, c)
	a.stopExpiry()
	return c
}

func (c *Connection) cutEarlier() {
	a := c.answer
	a.table.mu.Lock()
	defer a.table.mu.Unlock()
	for _, earlier := range a.connections[:max(slices.Index(a.connections, c), 0)] {
		earlier.cut()
	}
}

// Detach removes the connection. delivered reports whether it has taken all that there is. Detach may be called more than once.
func (c *Connection) Detach(delivered bool) {
	if abandon := c.detach(delivered); abandon != nil {
		abandon()
	}
}

func (c *Connection) detach(delivered bool) (abandon func()) {
	a := c.answer
	a.table.mu.Lock()
	defer a.table.mu.Unlock()
	a.delivered = a.delivered || delivered
	if !slices.Contains(a.connections, c) {
		return nil
	}
	a.connections = slices.DeleteFunc(a.connections, func(other *Connection) bool { return other == c })
	a.interrupted = true
	switch started := a.abandon != nil || a.kept != nil; {
	case len(a.connections) > 0:
	case !started || !a.listed():
		a.remove()
	case delivered: // the bytes may be in the buffers of a dead connection
		a.hold()
	default:
		a.hold()
		return a.abandon
	}
	return nil
}
