package session

import (
	"strconv"
	"time"

	"github.com/coder/websocket"

	"github.com/aquifer-fleet/aquifer/websocket/internal/socket"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

// hold is the state of a session that holds the connection to a raw backend.
type hold struct {
	holder, resigning bool
	// clientLeft means that the session continues without its own client, and away that no follower is there either.
	clientLeft, away bool
	leftAt, askedAt  time.Time // askedAt is the time of the last heartbeat
	asked            int       // the number of that heartbeat
	review           *time.Timer

	received  int             // messages of the current connection
	unseen    int             // bytes received without the client and since the last heartbeat
	lastEvent protocol.Cursor // the last entry recorded from the backend
	followed  protocol.Cursor // how far the followers have come
	dropping  bool            // the rest of the connection is discarded
}

// observeHolder reacts to the followers, and to a takeover. s.mu is held.
func (s *Session) observeHolder() {
	c := &s.shared
	if c.Holder != s.writer {
		if s.holder && !s.resigning {
			s.stopRecording(tryAgain(protocol.ReasonOwnerLost))
		}
		s.holder = false
		return
	}
	if !s.holder {
		s.holder, s.asked = true, c.Asked
		s.holders.Store(s.id, s)
	}
	if c.Asked > s.asked {
		s.asked, s.askedAt, s.unseen, s.followed = c.Asked, time.Now(), 0, later(s.followed, c.Delivered)
		s.reviewHold()
	}
	if c.Asked > c.Answered && len(s.edits) == 0 {
		s.edit(func(*connections) {})
	}
	if c.ClientClose.Code != 0 && s.ending == nil {
		s.sync() // the follower's last commands come first
		closed := websocket.CloseError{Code: websocket.StatusCode(c.ClientClose.Code), Reason: c.ClientClose.Detail}
		s.endLocked(ending{cause: string(protocol.ReasonClientClosed), code: closed.Code, reason: closed.Reason, flush: true, clientClose: &closed})
	}
}

func later(a, b protocol.Cursor) protocol.Cursor {
	if a.Compare(b) < 0 {
		return b
	}
	return a
}

// dropClient ends the client's socket. The session ends with it, unless it is a holder whose client may return. s.mu is held.
func (s *Session) dropClient(e ending) {
	switch {
	case s.clientLeft:
	case !s.holder || s.backingOff || s.ending != nil || e.clientClose != nil:
		s.endLocked(e)
	default:
		s.clientLeft, s.leftAt = true, time.Now()
		s.merge.Discard()
		s.account()
		s.spawn(func() {
			defer time.AfterFunc(lingerTimeout, s.client.Abort).Stop()
			s.mu.Lock()
			s.closeClient(func() ending { return e })
			s.mu.Unlock()
			s.OnClientLeft()
		})
		s.reviewHold()
		s.changed.Broadcast()
	}
}

// reviewHold ends a session that has had no client for the grace period, or that exceeds the number of held sessions.
// s.mu is held.
func (s *Session) reviewHold() {
	if s.review != nil {
		s.review.Stop()
	}
	if !s.clientLeft || s.ending != nil {
		s.setAway(false)
		return
	}
	wait := time.Until(s.askedAt.Add(heartbeat * 3 / 2))
	if s.setAway(wait <= 0); s.away {
		wait = max(time.Until(s.leftAt.Add(s.HoldGrace)), time.Until(s.askedAt.Add(heartbeat+s.HoldGrace)))
	}
	switch {
	case wait > 0:
		s.review = time.AfterFunc(wait, func() {
			s.mu.Lock()
			defer s.mu.Unlock()
			s.reviewHold()
		})
	case s.away:
		s.endLocked(ending{cause: string(protocol.ReasonGraceExpired)})
	default:
		s.endLocked(ending{cause: string(protocol.ReasonHoldLimit)})
	}
}

// setAway counts the session as held, if there is room, or stops counting it. s.mu is held.
func (s *Session) setAway(away bool) {
	switch {
	case away == s.away:
	case away && s.held.Add(1) <= int64(s.MaxHeld):
		s.away = true
	default:
		s.held.Add(-1)
		s.away = false
	}
}

// backlogged reports whether so much is undelivered that the holder must stop reading. s.mu is held.
func (s *Session) backlogged() bool {
	return s.nearTrimming() || s.unseen >= s.HoldBytes || distance(later(s.delivered, s.followed), s.lastEvent)+s.events.count >= s.HoldEntries
}

// onRawMessage records a raw backend's message as an event.
func (s *Session) onRawMessage(conn *socket.Conn, kind websocket.MessageType, data []byte, generation int64) {
	e := protocol.Envelope{Type: protocol.TypeEvent, Payload: protocol.RawPayload(data, kind == websocket.MessageBinary)}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.pause(conn, s.backendMustWait)
	if s.dropping = s.dropping || s.backlogged(); s.dropping {
		return // the session is ending, and its marker stands for these messages
	}
	if s.received++; s.clientLeft {
		s.unseen += len(e.Payload)
	}
	e.MessageID = strconv.Itoa(s.received)
	s.enqueue(entryOf(transcript.FromBackend, &e, generation), &s.events)
}

// sendRaw writes a command's payload as one message.
func sendRaw(conn *socket.Conn, payload []byte) error {
	message, binary, err := protocol.RawMessage(payload)
	switch {
	case err != nil: // only a socket that is not raw records such a command
		return conn.Write(websocket.MessageText, payload)
	case binary:
		return conn.Write(websocket.MessageBinary, message)
	}
	return conn.Write(websocket.MessageText, message)
}
