package session

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strings"
	"time"

	"github.com/coder/websocket"

	"github.com/aquifer-fleet/aquifer/internal/backoff"
	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/websocket/internal/heartbeats"
	"github.com/aquifer-fleet/aquifer/websocket/internal/scheduler"
	"github.com/aquifer-fleet/aquifer/websocket/internal/socket"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
)

// stableTime is how long a connection must last to reset the backoff.
const stableTime = 5 * time.Second

// Start begins to connect. The ticket is nil if the session follows another. The other methods in this file run in the goroutine
// that dials, and take the monitor themselves.
func (b *backend) Start(ticket *scheduler.Ticket, returning bool) {
	b.dialing = true
	b.mon.Spawn(func() {
		if b.raw {
			ticket = b.follower.Follow(ticket, b.target.Host, returning)
		}
		b.connect(ticket, 0)
	})
}

// connect dials until a backend is connected or the session ends. failures counts the attempts that have failed in a row.
func (b *backend) connect(ticket *scheduler.Ticket, failures int) {
	for ticket != nil {
		granted := b.awaitSlot(ticket)
		if !granted {
			break
		}
		conn, resp, err := b.dial()
		if err == nil {
			b.attach(conn, resp, ticket, failures)
			return
		}
		ticket.Release()
		switch {
		case errors.Is(err, socket.ErrSubprotocol):
			b.giveUp(protocol.ReasonBackendProtocol, 0, "the backend did not select the subprotocol "+protocol.Subprotocol+
				"; a plain WebSocket server needs "+protocol.HeaderUpstreamProtocol+": "+protocol.UpstreamRaw)
		case b.Blocked(err):
			b.giveUp(protocol.ReasonBackendBlocked, 0, "the node's egress rules forbid the backend's address")
		case resp.refused(), b.site.OneConnection:
			status := cmp.Or(resp.status, http.StatusBadGateway)
			b.giveUp(protocol.ReasonBackendRefused, status, fmt.Sprintf("the backend responded with %d %s", status, http.StatusText(status)))
		}
		failures++
		retryAfter := parseRetryAfter(resp.header.Get("Retry-After"), time.Now())
		delay := reconnectDelay(failures, b.ReconnectMax, retryAfter, rand.Float64())
		ticket = b.backOff(protocol.ReasonBackendUnavailable, delay)
	}
	b.mon.Lock()
	defer b.mon.Unlock()
	b.dialing = false
	b.mon.Broadcast()
}

// awaitSlot reports the queue position until the ticket is granted. It releases the ticket and returns false if the session ends.
func (b *backend) awaitSlot(ticket *scheduler.Ticket) bool {
	for {
		select {
		case position := <-ticket.Position:
			b.sendStatus(protocol.Envelope{State: protocol.StateWaiting, Position: position})
		case <-ticket.Granted:
			b.sendStatus(protocol.Envelope{State: protocol.StateConnecting})
			return true
		case <-b.life.Connecting.Done():
			ticket.Release()
			return false
		}
	}
}

func (b *backend) sendStatus(e protocol.Envelope) {
	e.Type = protocol.TypeStatus
	b.mon.Lock()
	defer b.mon.Unlock()
	b.client.Notify(e)
}

// backOff waits and then returns a new ticket, or nil if the session ends.
func (b *backend) backOff(reason protocol.Reason, delay time.Duration) *scheduler.Ticket {
	b.mon.Lock()
	if b.client.Left() { // A returning client dials with its own, newer credentials.
		b.life.End(ending{cause: string(reason)})
	}
	b.backingOff = true
	b.recorder.StartRecording() // of the commands that it has withheld
	b.mon.Unlock()
	if b.life.Connecting.Err() != nil {
		return nil
	}
	b.sendStatus(protocol.Envelope{State: protocol.StateReconnecting, Reason: reason, RetryAfterMS: delay.Milliseconds()})
	elapsed := ctxtime.Sleep(b.life.Connecting, delay)
	if !elapsed {
		return nil
	}
	return b.join(b.target.Host)
}

// reconnectDelay doubles from 1 s up to limit, is at least retryAfter, and is stretched by up to 10 %. jitter is in [0, 1).
func reconnectDelay(failures int, limit, retryAfter time.Duration, jitter float64) time.Duration {
	delay := backoff.Delay(failures-1, time.Second, limit)
	return backoff.Jitter(max(delay, retryAfter), jitter)
}

// giveUp ends the session because reconnecting cannot help. status is that of a rejection, or 0.
func (b *backend) giveUp(reason protocol.Reason, status int, detail string) {
	b.mon.Lock()
	defer b.mon.Unlock()
	e := ending{cause: string(reason), code: protocol.CloseNormal, reason: string(reason), flush: true}
	if status != 0 {
		e.code = websocket.StatusCode(protocol.CloseRefusedBase + status)
		b.recorder.DropUnaccepted()
	} else {
		b.tracker.MarkEarlierLosses(false) // after a rejection the client returns, and the backend may still resend
	}
	b.client.Notify(protocol.Envelope{Type: protocol.TypeError, Reason: reason, Code: status, Detail: detail})
	b.life.End(e)
}

// attach starts to use a connection. It is read in a new goroutine, so that an idle session does not keep the stack that dialing
// has grown.
func (b *backend) attach(conn *socket.Conn, r response, ticket *scheduler.Ticket, failures int) {
	generation, attached := b.generation.Add(1), time.Now()
	// The reader handles the end of the connection. A stalled write is left to the pings, because a busy backend may pause its reading.
	conn.Monitor(func() {}, func() {})
	b.mon.Lock()
	defer b.mon.Unlock()
	b.acceptIfKept(conn)
	b.name = r.header.Get("X-Aqueduct-Backend")
	var subprotocol string
	if b.raw {
		b.received = 0
		subprotocol = r.header.Get("Sec-WebSocket-Protocol")
		b.tracker.Edit(func(c *connections) { c.Generation, c.Subprotocol = generation, subprotocol })
	} else {
		resume := r.header.Get(protocol.HeaderResume)
		b.unique = resume != ""
		b.resumes = strings.EqualFold(resume, "true")
		b.tracker.MarkEarlierLosses(b.resumes)
	}
	b.conn, b.ticket, b.standIn = conn, ticket, &standIn{pageAt: attached}
	if b.atSite() {
		b.standIn.Classifier = heartbeats.NewClassifier(b.site.URL, subprotocol)
	}
	b.ReportHold()
	b.dialing, b.backingOff = false, false
	b.client.Notify(connectedStatus(generation, subprotocol))
	b.mon.Spawn(func() {
		err := b.read(conn, generation)
		ticket.Release()
		if time.Since(attached) >= stableTime {
			failures = 0
		}
		b.detach(err, failures+1)
	})
	b.recorder.Claim()
	if b.bypass.Active() {
		b.StartForwarding()
	}
	b.mon.Broadcast()
}

// detach records the last messages of a connection that has ended with err. Then it ends the session or reconnects.
func (b *backend) detach(err error, failures int) {
	b.mon.Lock()
	b.conn = nil
	b.dialing = true
	b.recorder.Account()
	b.mon.Await(func() bool {
		recorded := b.recorder.UnrecordedEvents().count == 0 || b.recorder.Stopped()
		return recorded && !b.forwarding
	})
	b.tracker.RecordEnd(err)
	b.client.ReportMaybeExecuted(b.outbox.TakeUnanswered()...)
	closed, clean := errors.AsType[websocket.CloseError](err)
	if clean && protocol.EndsSession(int(closed.Code)) {
		b.life.End(backendClosed(closed.Code, closed.Reason))
	}
	reason := protocol.ReasonBackendLost
	if errors.Is(err, errBadMessage) {
		reason = protocol.ReasonBackendProtocol
	}
	why := cause{Reason: reason}
	if clean && b.raw {
		why = closedBy(closed)
	}
	b.bypass.ReportLoss(why)
	if b.site.OneConnection && !b.life.Ending() {
		b.life.End(connectionLost)
	}
	b.mon.Unlock()
	ticket := b.backOff(reason, reconnectDelay(failures, b.ReconnectMax, 0, rand.Float64()))
	b.connect(ticket, failures)
}
