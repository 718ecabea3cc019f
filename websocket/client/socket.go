package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"time"

	"github.com/coder/websocket"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
)

// healthyAfter is how long a connection without traffic must last to reset the backoff.
const healthyAfter = 10 * time.Second

// socket is one attempt to connect, and the connection if it succeeds. Run's goroutine owns it.
type socket struct {
	client   *Client
	handle   Handler
	watchdog *watchdog

	received    bool      // a message has arrived
	healthy     bool      // the connection made progress or lasted, so the backoff starts over
	unavailable bool      // the handshake got 503 with Retry-After
	notBefore   time.Time // the earliest next attempt that the node has asked for
	sentBefore  uint64    // the last command that was sent on an earlier connection
	failure     string    // why the node gave up on the backend; empty if it has not
}

// run returns a *lostError if the client should reconnect, and ErrClosed if the session has ended normally.
func (s *socket) run(ctx context.Context) error {
	var relayed uint64
	s.sentBefore, relayed = s.client.outbox.rewind(false)
	s.client.outbox.forgetShown()
	if err := s.abandon(relayed); err != nil {
		return err
	}
	live, lose := context.WithCancelCause(context.WithoutCancel(ctx))
	defer lose(nil)
	s.watchdog = &watchdog{timeout: s.client.cfg.IdleTimeout, outbox: s.client.outbox, lose: lose}
	conn, err := s.dial(ctx)
	if err != nil {
		return err
	}
	opened := time.Now()

	ctx, cancel := context.WithCancel(ctx)
	var group sync.WaitGroup
	defer group.Wait()
	defer cancel()
	group.Go(func() { s.client.outbox.writeTo(ctx, conn) })
	group.Go(func() {
		<-ctx.Done()
		code := websocket.StatusGoingAway
		if errors.Is(context.Cause(ctx), ErrClosed) {
			code = websocket.StatusNormalClosure
		}
		_ = conn.Close(code, "") // the connection is gone either way
	})
	for ctx.Err() == nil {
		data, err := s.watchdog.read(live, conn)
		if err != nil || ctx.Err() != nil {
			s.healthy = s.healthy || time.Since(opened) >= healthyAfter
			return s.ended(cmp.Or(context.Cause(live), err, ctx.Err()))
		}
		if err := s.receive(data); err != nil {
			return err
		}
	}
	return ctx.Err()
}

// writeTo sends every queued command once, until ctx ends or a write fails. The reader reports a failed connection.
func (o *outbox) writeTo(ctx context.Context, conn *websocket.Conn) {
	for ctx.Err() == nil {
		message, found := o.next()
		if !found {
			chans.Await(ctx, o.added)
			continue
		}
		// A canceled write would drop the connection without a close frame.
		if conn.Write(context.WithoutCancel(ctx), websocket.MessageText, message) != nil {
			return
		}
	}
}

// receive drops duplicates, calls the handler and then updates the client's state.
func (s *socket) receive(data []byte) error {
	e, err := protocol.Parse(data)
	if err != nil {
		return fmt.Errorf("invalid message from the node: %w", err)
	}
	s.trackWaitingRoom(e)
	c := s.client
	c.outbox.trackJobs(&e)
	switch e.Type {
	case protocol.TypeHeartbeat:
		s.watchdog.onHeartbeat()
		return nil
	case protocol.TypeAck, protocol.TypeEvent, protocol.TypeLoss:
		if e.StreamID.Compare(c.Cursor()) <= 0 {
			return nil
		}
		if err := s.handle(e); err != nil {
			return err
		}
		c.setCursor(e.StreamID)
		s.healthy = true
		return nil
	case protocol.TypeCommandRecorded, protocol.TypeCommandRelayed:
		if !c.outbox.remove(e.MessageID) {
			return nil
		}
		s.healthy = true
	case protocol.TypeStatus:
		if e.State == protocol.StateUnrecorded {
			return s.receiveUnrecorded(e)
		}
		s.receiveStatus(e)
	case protocol.TypeError:
		return s.receiveError(e)
	}
	return s.handle(e)
}

// trackWaitingRoom holds the commands while a front door keeps the socket waiting, and resends them when a node
// responds. A node starts with a heartbeat, or without those, with the status replaying or unrecorded. Any other first
// status comes from a front door, which may discard what it receives.
func (s *socket) trackWaitingRoom(e protocol.Envelope) {
	switch {
	case e.Type == protocol.TypeHeartbeat, e.State == protocol.StateReplaying, e.State == protocol.StateUnrecorded:
		s.client.outbox.release()
	case e.Type == protocol.TypeStatus && !s.received:
		s.client.outbox.hold()
	}
	s.received = true
}

func (s *socket) receiveStatus(e protocol.Envelope) {
	switch e.State {
	case protocol.StateReplaying:
		if s.client.Cursor().IsZero() {
			s.client.setCursor(e.StreamID) // where Config.Last or Config.From begins
		}
	case protocol.StateReplayComplete:
		// The client has everything up to here. With the epoch in the cursor, a later loss shows as a gap even if no
		// event has arrived yet.
		if epoch, err := strconv.ParseUint(e.Epoch, 10, 64); err == nil && epoch != s.client.Cursor().Epoch {
			s.client.setCursor(protocol.Cursor{Epoch: epoch})
		}
	case protocol.StateServerDraining:
		s.holdOff(time.Duration(e.RetryAfterMS) * time.Millisecond)
	}
}

// receiveUnrecorded sends the commands again that the node has dropped. It cannot deduplicate those of earlier connections.
func (s *socket) receiveUnrecorded(e protocol.Envelope) error {
	if err := s.handle(e); err != nil {
		return err
	}
	s.client.setCursor(e.StreamID)
	if err := s.abandon(s.sentBefore); err != nil {
		return err
	}
	s.client.outbox.rewind(true)
	return nil
}

// abandon reports the unconfirmed commands up to a number as maybe_executed, and drops them.
func (s *socket) abandon(upTo uint64) error {
	o := s.client.outbox
	for id, found := o.oldest(upTo); found; id, found = o.oldest(upTo) {
		if err := s.handle(protocol.Envelope{Type: protocol.TypeError, Reason: protocol.ReasonMaybeExecuted, MessageID: id}); err != nil {
			return err
		}
		o.remove(id)
	}
	return nil
}

func (s *socket) receiveError(e protocol.Envelope) error {
	c := s.client
	switch e.Reason {
	case protocol.ReasonReplayGap:
		return s.gap(e)
	case protocol.ReasonDraining:
		return nil // the command stays queued for the next connection
	case protocol.ReasonInvalidMessage:
		c.outbox.remove(e.MessageID)
	case protocol.ReasonBackendProtocol, protocol.ReasonBackendBlocked:
		s.failure = withDetail(string(e.Reason), e.Detail)
	case protocol.ReasonBackendRefused:
		return cmp.Or[error](s.handle(e), &RefusedError{Status: e.Code})
	case protocol.ReasonMaybeExecuted:
		if c.reported.contains(e.StreamID) {
			return nil
		}
		if err := s.handle(e); err != nil {
			return err
		}
		c.reported.add(e.StreamID)
		return nil
	}
	return s.handle(e)
}

// ended classifies the error that ended the connection.
func (s *socket) ended(err error) error {
	frame, closed := errors.AsType[websocket.CloseError](err)
	if !closed {
		return &lostError{err}
	}
	end := &CloseError{Code: int(frame.Code), Reason: cmp.Or(s.failure, frame.Reason)}
	switch {
	case end.Code == protocol.CloseNormal && s.failure == "":
		return ErrClosed
	case protocol.EndsSession(end.Code), end.Code == protocol.CloseTooBig:
		return end
	default:
		return &lostError{end}
	}
}

func (s *socket) gap(e protocol.Envelope) error {
	return &GapError{After: s.client.Cursor(), Oldest: e.Oldest, Newest: e.Newest}
}

// holdOff postpones the next attempt until at least d from now.
func (s *socket) holdOff(d time.Duration) {
	if t := time.Now().Add(d); t.After(s.notBefore) {
		s.notBefore = t
	}
}
