package answers

import (
	"context"
	"net/http"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/routes/relay"
	"github.com/aquifer-fleet/aquifer/node/job"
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
	jobID       job.ID // of the request's record; zero before the response
	secretHash  string
	connections []*Connection // oldest first
	attempt     *Attempt      // nil unless the request is running
	uploading   func() bool   // may be nil
	heldSince   time.Time
	expiry      *time.Timer // nil while there is a connection
	departure   *time.Timer // runs from CancelAfter until the next resume
	interrupted bool        // the first connection may have failed
	delivered   bool        // a connection has taken the response to its end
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

// Attempt holds what is called when the client of a running request vanishes and returns. Neither may call the Table.
type Attempt struct{ Abandon, UndoAbandon func() }

// SetRunning records that an attempt has begun, so that the request outlives its client. With nil, it waits in the queue again.
func (a *Answer) SetRunning(attempt *Attempt) {
	a.table.mu.Lock()
	defer a.table.mu.Unlock()
	if a.attempt = attempt; attempt == nil && len(a.connections) == 0 {
		a.abort()
	}
}

// SetJob records the ID under which Table.Delete finds the answer.
func (a *Answer) SetJob(id job.ID) {
	a.table.mu.Lock()
	defer a.table.mu.Unlock()
	a.jobID = id
}

// SetUpload records how to find out whether the request's body is still incomplete. incomplete must not call the Table.
func (a *Answer) SetUpload(incomplete func() bool) {
	a.table.mu.Lock()
	defer a.table.mu.Unlock()
	a.uploading = incomplete
}

// Waiting reports whether a lost connection would end the request.
func (a *Answer) Waiting() bool {
	a.table.mu.Lock()
	defer a.table.mu.Unlock()
	return a.attempt == nil && a.kept == nil || a.uploading != nil && a.uploading()
}

// End records that the request has ended. err is why it has no response, or nil.
func (a *Answer) End(err error) {
	a.table.mu.Lock()
	defer a.table.mu.Unlock()
	a.attempt, a.uploading = nil, nil // they would keep the whole request in memory
	if a.kept == nil {
		a.failure = err
		close(a.decided)
		a.abort()
	}
}

// Cancel ends the request as a hang-up would, and deletes the answer.
func (a *Answer) Cancel() {
	a.table.mu.Lock()
	defer a.table.mu.Unlock()
	a.hangUp()
}

// CancelAfter calls Cancel after a delay, unless the client resumes first. A response that has ended by then costs the backend
// nothing, and stays. So does a request without a response, because a browser would repeat it if its connection closed.
func (a *Answer) CancelAfter(delay time.Duration) {
	a.table.mu.Lock()
	defer a.table.mu.Unlock()
	var timer *time.Timer
	timer = time.AfterFunc(delay, func() {
		a.table.mu.Lock()
		defer a.table.mu.Unlock()
		if a.departure == timer && a.listed() && a.filling {
			a.hangUp()
		}
	})
	a.departure = timer
}

func (a *Answer) hangUp() {
	a.abort()
	if len(a.connections) > 0 { // a write to a dead one would stay blocked
		time.AfterFunc(overlapTime, a.cutAll)
	}
}

// listed reports whether a client can still find the answer. The caller holds Table.mu, as for hangUp, unlist, abort and lose.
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
		go a.kept.Spool().Drop() // it writes to the disk, which must not block Table.mu
	}
}

func (a *Answer) abort() {
	a.unlist()
	a.cancel()
}

// lose aborts an answer that no client has cancelled.
func (a *Answer) lose() {
	if a.listed() && !a.delivered {
		a.table.lost[a.request.Route]++
	}
	a.abort()
}
