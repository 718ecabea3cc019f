package session

import (
	"context"
	"errors"
	"math/rand/v2"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/coder/websocket"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/websocket/internal/scheduler"
	"github.com/aquifer-fleet/aquifer/websocket/internal/socket"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

// connect dials until a backend is connected or the session ends. failures counts the attempts that have failed in a row.
// The connection is read in a new goroutine, so that an idle session does not keep the stack that dialing has grown.
func (s *Session) connect(ticket *scheduler.Ticket, failures int) {
	for ticket != nil && s.awaitSlot(ticket) {
		conn, retryAfter, err := s.dial()
		if err == nil {
			s.attach(conn, ticket)
			return
		}
		ticket.Release()
		switch {
		case errors.Is(err, socket.ErrSubprotocol):
			s.giveUp(protocol.ReasonBackendProtocol, "the backend did not select the subprotocol "+protocol.Subprotocol)
		case s.Blocked(err):
			s.giveUp(protocol.ReasonBackendBlocked, "the node's egress rules forbid the backend's address")
		}
		failures++
		ticket = s.backOff(protocol.ReasonBackendUnavailable, reconnectDelay(failures, s.ReconnectMax, retryAfter, rand.Float64()))
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.dialing = false
	s.changed.Broadcast()
}

// awaitSlot reports the queue position until the ticket is granted. It releases the ticket and returns false if the session ends.
func (s *Session) awaitSlot(ticket *scheduler.Ticket) bool {
	for {
		select {
		case position := <-ticket.Position:
			s.status(protocol.Envelope{State: protocol.StateWaiting, Position: position})
		case <-ticket.Granted:
			s.status(protocol.Envelope{State: protocol.StateConnecting})
			return true
		case <-s.connecting.Done():
			ticket.Release()
			return false
		}
	}
}

// backOff waits and then returns a new ticket, or nil if the session ends.
func (s *Session) backOff(reason protocol.Reason, delay time.Duration) *scheduler.Ticket {
	if s.connecting.Err() != nil {
		return nil
	}
	s.status(protocol.Envelope{State: protocol.StateReconnecting, Reason: reason, RetryAfterMS: delay.Milliseconds()})
	if !ctxtime.Sleep(s.connecting, delay) {
		return nil
	}
	return s.Scheduler.Join()
}

// reconnectDelay doubles from 1 s up to limit, is at least retryAfter, and is stretched by up to 10 %. jitter is in [0, 1).
func reconnectDelay(failures int, limit, retryAfter time.Duration, jitter float64) time.Duration {
	delay := max(min(time.Second<<min(failures-1, 30), limit), retryAfter)
	return delay + time.Duration(float64(delay)*jitter/10)
}

// parseRetryAfter reads seconds or an HTTP date. Anything else is 0.
func parseRetryAfter(value string, now time.Time) time.Duration {
	const longest = 365 * 24 * time.Hour // keeps the arithmetic from overflowing
	if seconds, err := strconv.ParseUint(value, 10, 64); err == nil {
		return time.Duration(min(seconds, uint64(longest/time.Second))) * time.Second
	}
	if at, err := http.ParseTime(value); err == nil {
		return min(max(at.Sub(now), 0), longest)
	}
	return 0
}

// dial makes one handshake and reports its outcome to the scheduler.
func (s *Session) dial() (_ *socket.Conn, retryAfter time.Duration, _ error) {
	ctx, cancel := context.WithTimeout(s.connecting, s.HandshakeTimeout)
	defer cancel()
	conn, resp, err := s.Dialer.Dial(ctx, s.target.URL, s.target.Header) //nolint:bodyclose // Dial closes it
	if resp != nil {
		// A value that is missing or malformed parses as 0, which Advertise ignores.
		connections, _ := strconv.Atoi(resp.Header.Get(protocol.HeaderMaxConnections))
		rps, _ := strconv.ParseFloat(resp.Header.Get(protocol.HeaderConnectRPS), 64)
		s.Scheduler.Advertise(connections, rps)
		retryAfter = parseRetryAfter(resp.Header.Get("Retry-After"), time.Now())
	}
	switch {
	case err == nil:
		s.Scheduler.Succeeded()
		s.Metrics.dials.WithLabelValues("connected").Inc()
	case s.connecting.Err() == nil:
		if resp == nil || resp.StatusCode != http.StatusUnauthorized && resp.StatusCode != http.StatusForbidden {
			s.Scheduler.Failed() // One client's bad credentials must not slow down the others.
		}
		s.Metrics.dials.WithLabelValues("failed").Inc()
		s.Warn("websocket backend handshake failed", "backend", s.target.Host, "error", err)
	}
	return conn, retryAfter, err
}

// giveUp ends the session because reconnecting cannot help.
func (s *Session) giveUp(reason protocol.Reason, detail string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.reject("", reason, detail)
	s.endLocked(ending{cause: string(reason), code: protocol.CloseNormal, reason: string(reason), flush: true})
}

func (s *Session) attach(conn *socket.Conn, ticket *scheduler.Ticket) {
	generation := s.generation.Add(1)
	conn.Monitor(func() {}, conn.Abort) // the reader handles the end of the connection
	s.mu.Lock()
	defer s.mu.Unlock()
	s.backend, s.dialing, s.claim = conn, false, true
	s.notify(protocol.Envelope{Type: protocol.TypeStatus, State: protocol.StateConnected, Generation: generation})
	s.spawn(func() {
		err := s.readBackend(conn, generation)
		ticket.Release()
		s.detach(err)
	})
	s.startRecording()
	s.changed.Broadcast()
}

// errBadMessage ends a backend connection.
var errBadMessage = errors.New("invalid message from the backend")

// readBackend reads until the connection ends or a message is invalid, and closes the connection.
func (s *Session) readBackend(conn *socket.Conn, generation int64) error {
	defer conn.Abort()
	var invalid error
	use := func(kind websocket.MessageType, data []byte) {
		invalid = s.onBackendMessage(conn, kind, data, generation)
	}
	for invalid == nil {
		if err := conn.Read(use); errors.Is(err, websocket.ErrMessageTooBig) {
			invalid = err
		} else if err != nil {
			return err
		}
	}
	s.Warn("websocket backend sent an invalid message", "backend", s.target.Host, "error", invalid)
	conn.Close(websocket.StatusProtocolError, errBadMessage.Error())
	return errBadMessage
}

func (s *Session) onBackendMessage(conn *socket.Conn, kind websocket.MessageType, data []byte, generation int64) error {
	e, err := parse(kind, data, (*protocol.Envelope).CheckBackend)
	if err != nil {
		return err
	}
	if e.Type == protocol.TypeCapacity {
		s.Scheduler.Advertise(e.MaxConnections, e.ConnectRPS)
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.enqueue(entryOf(transcript.FromBackend, &e, generation), &s.events)
	s.pause(conn, func() bool {
		return !s.storeFailed && (s.events.count >= maxQueueLength || s.events.bytes >= maxQueueBytes)
	})
	return nil
}

// detach records the last messages of a connection that has ended with err. Then it ends the session or reconnects.
func (s *Session) detach(err error) {
	s.mu.Lock()
	s.backend, s.dialing = nil, true
	s.await(func() bool { return !s.forwarding && (s.events.count == 0 || s.storeFailed) })
	s.reportUnanswered()
	if closed, ok := errors.AsType[websocket.CloseError](err); ok && protocol.EndsSession(int(closed.Code)) {
		s.endLocked(ending{cause: "backend_closed", code: closed.Code, reason: closed.Reason, flush: true})
	}
	s.mu.Unlock()
	reason := protocol.ReasonBackendLost
	if errors.Is(err, errBadMessage) {
		reason = protocol.ReasonBackendProtocol
	}
	s.connect(s.backOff(reason, reconnectDelay(1, s.ReconnectMax, 0, rand.Float64())), 1)
}

// reportUnanswered reports, in order, the unanswered commands that have left the outbox. s.mu is held.
func (s *Session) reportUnanswered() {
	var written []transcript.Command
	for id, at := range s.unanswered {
		if len(s.outbox) == 0 || at.Compare(s.outbox[0].Cursor) < 0 {
			written = append(written, transcript.Command{Cursor: at, MessageID: id})
			delete(s.unanswered, id)
		}
	}
	slices.SortFunc(written, func(a, b transcript.Command) int { return a.Cursor.Compare(b.Cursor) })
	for _, c := range written {
		s.reportMaybeExecuted(c)
	}
}

func (s *Session) startForwarding() {
	if !s.forwarding && len(s.outbox) > 0 {
		s.kick(&s.forwarding, s.forward)
	}
}

// forward writes the next command. One whose write fails has not arrived whole, and stays for the next connection.
func (s *Session) forward() bool {
	conn := s.backend
	if conn == nil || s.backendClosing || len(s.outbox) == 0 {
		return false
	}
	e := s.outbox[0].Envelope()
	var err error
	s.unlocked(func() { err = conn.Send(&e) })
	if err != nil {
		return false // the reader takes what the backend sent before, and then sees the end too
	}
	s.commands.remove(&s.outbox[0])
	s.outbox[0] = transcript.Entry{}
	if s.outbox = s.outbox[1:]; len(s.outbox) == 0 {
		s.outbox = nil
	}
	return true
}
