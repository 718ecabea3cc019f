package session

import (
	"time"

	"github.com/coder/websocket"

	"github.com/aquifer-fleet/aquifer/websocket/internal/scheduler"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

// heartbeat is the time between a follower's signs of life, and how long a holder on another node has to answer one.
const heartbeat = 5 * time.Second

// NeedsTicket reports whether a session that starts from state will dial at once.
func (s *Session) NeedsTicket(state transcript.State) bool {
	return !s.target.Raw || decodeConnections(state.Connections).Holder == ""
}

// follow shares the holder's backend connection until there is no holder. It then makes this session the holder and returns
// a ticket, or nil if the session has ended. The given ticket may be nil.
func (s *Session) follow(ticket *scheduler.Ticket) *scheduler.Ticket {
	s.mu.Lock()
	defer s.mu.Unlock()
	for s.ending == nil && !s.holder {
		switch c := s.shared; {
		case c.BackendClose.Code != 0:
			s.endLocked(backendClosed(websocket.StatusCode(c.BackendClose.Code), c.BackendClose.Detail))
		case c.Holder == "" || !s.isLocal(c.Holder) && (!s.SharedStore || c.overdue()):
			s.takeOver(c.Term, c.Answered)
		default:
			ticket.Release()
			ticket = nil
			if answered := s.beat(); !answered && s.ending == nil && !s.isLocal(c.Holder) {
				s.takeOver(c.Term, s.shared.Answered)
			}
		}
	}
	if s.ending != nil {
		ticket.Release()
		return nil
	}
	if ticket == nil {
		return s.Scheduler.Join(s.target.Host)
	}
	return ticket
}

// overdue reports whether the holder has left a heartbeat unanswered for too long. It lets a client take over even if none of
// its sockets lasts that long.
func (c *connections) overdue() bool {
	return c.Asked > c.Answered && time.Since(time.UnixMilli(c.AskedAt)) >= heartbeat
}

// beat sends one heartbeat and waits until the next is due. It returns false if the holder has not answered. A client that
// receives much beats early, because the holder stops reading for one that is far behind. s.mu is held and released.
func (s *Session) beat() bool {
	holder, delivered, asked := s.shared.Holder, s.delivered, 0
	s.deliveredBytes = 0
	s.commit(func(c *connections) {
		if c.Asked++; c.Asked == c.Answered+1 {
			c.AskedAt = time.Now().UnixMilli()
		}
		c.Delivered, asked = delivered, c.Asked
	})
	early := s.awaitFor(heartbeat, func() bool {
		c := &s.shared
		if s.ending != nil || c.Holder != holder {
			s.announced = 0 // another process may use the same number
			return true
		}
		if c.Answered < asked {
			return false
		}
		if c.Generation != 0 && c.Generation != s.announced {
			s.announce(c.Generation, c.Subprotocol)
		}
		return 4*distance(delivered, s.delivered) > s.HoldEntries || 4*s.deliveredBytes > s.HoldBytes ||
			s.maxBytes > 0 && 8*s.deliveredBytes > s.maxBytes
	})
	return early || s.shared.Answered >= asked
}

// takeOver makes this session the holder, unless another has been faster or the holder has answered after all. The earlier
// connection and its state are gone, so its marker is recorded at once. s.mu is held and released.
func (s *Session) takeOver(term, answered int) {
	s.commit(func(c *connections) {
		if c.Term != term || c.Answered != answered || c.BackendClose.Code != 0 {
			return
		}
		if len(c.Open) > 0 {
			c.Lost = cause{Reason: protocol.ReasonRecordingInterrupted}
		}
		c.markLost()
		*c = connections{Open: map[string]bool{}, Holder: s.writer, Term: term + 1, Asked: c.Asked, Answered: c.Asked, markers: c.markers}
	})
}

// resign is the last change of a raw session. A holder makes way for the next one, and a follower passes on its client's
// close frame. s.mu is held and released.
func (s *Session) resign() {
	closed := s.ending.clientClose
	if !s.holder && closed == nil {
		return
	}
	s.resigning = true
	s.commit(func(c *connections) {
		if c.Holder == s.writer {
			c.Holder, c.ClientClose = "", cause{}
		} else if c.Holder != "" && closed != nil {
			c.ClientClose = cause{Code: int(closed.Code), Detail: closed.Reason}
		}
	})
}

// distance returns how many entries follow from up to to, as far as the numbers tell.
func distance(from, to protocol.Cursor) int {
	switch {
	case to.Compare(from) <= 0:
		return 0
	case to.Epoch != from.Epoch:
		return int(to.Seq)
	}
	return int(to.Seq - from.Seq)
}
