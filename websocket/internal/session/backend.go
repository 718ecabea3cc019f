package session

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"

	"github.com/coder/websocket"

	"github.com/aquifer-fleet/aquifer/websocket/internal/socket"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

// errBadMessage ends a backend connection.
var errBadMessage = errors.New("invalid message from the backend")

// readBackend reads until the connection ends or a message is invalid, and closes the connection.
func (s *Session) readBackend(conn *socket.Conn, generation int64) error {
	defer conn.Abort()
	var invalid error
	use := func(kind websocket.MessageType, data []byte) {
		invalid = s.onBackendMessage(conn, kind, data, generation)
	}
	awaitRoom := func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.pause(conn, s.backendMustWait)
	}
	for invalid == nil {
		if err := conn.Read(awaitRoom, use); errors.Is(err, websocket.ErrMessageTooBig) {
			invalid = fmt.Errorf("a message must have at most %d bytes (AQUIFER_WS_MAX_MESSAGE_BYTES)", s.Dialer.MaxMessageBytes)
		} else if err != nil {
			return err
		}
	}
	s.Warn("websocket backend sent an invalid message", "backend", s.target.Host, "error", invalid)
	conn.Close(websocket.StatusProtocolError, errBadMessage.Error())
	return fmt.Errorf("%w: %w", errBadMessage, invalid)
}

func (s *Session) onBackendMessage(conn *socket.Conn, kind websocket.MessageType, data []byte, generation int64) error {
	if s.target.Raw {
		s.onRawMessage(conn, kind, data, generation)
		return nil
	}
	e, err := parse(kind, data, (*protocol.Envelope).CheckBackend)
	if err != nil {
		return err
	}
	if e.Type == protocol.TypeCapacity {
		s.Scheduler.Advertise(s.target.Host, e.MaxConnections, e.ConnectRPS)
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.enqueue(entryOf(transcript.FromBackend, &e, generation), &s.events)
	if !socket.IsLarge(data) { // otherwise the session would keep the buffer's memory while it waits
		s.pause(conn, s.backendMustWait)
	}
	return nil
}

// backendMustWait reports whether the store or the client is too far behind to read another message. s.mu is held.
func (s *Session) backendMustWait() bool {
	full := s.events.count >= maxQueueLength || s.events.bytes >= maxQueueBytes || s.events.crowds(s.EventMemory)
	return full && !s.storeFailed || s.ending == nil && (s.nearTrimming() || s.target.Raw && s.backlogged())
}

// detach records the last messages of a connection that has ended with err. Then it ends the session or reconnects.
func (s *Session) detach(err error) {
	s.mu.Lock()
	s.backend, s.dialing = nil, true
	s.account()
	s.await(func() bool { return !s.forwarding && (s.events.count == 0 || s.storeFailed) })
	s.recordEnd(err)
	s.reportUnanswered()
	if closed, ok := errors.AsType[websocket.CloseError](err); ok && protocol.EndsSession(int(closed.Code)) {
		s.endLocked(backendClosed(closed.Code, closed.Reason))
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
	if s.target.Raw {
		s.unlocked(func() { err = sendRaw(conn, e.Payload) })
	} else {
		s.unlocked(func() { err = conn.Send(&e) })
	}
	if err != nil {
		return false // the reader takes what the backend sent before, and then sees the end too
	}
	s.commands.remove(&s.outbox[0])
	s.outbox[0] = transcript.Entry{}
	if s.outbox = s.outbox[1:]; len(s.outbox) == 0 {
		s.outbox = nil
		if s.deferred {
			s.claim = true
			s.startRecording()
		}
	}
	return true
}
