package session

import (
	"time"

	"github.com/coder/websocket"

	"github.com/aquifer-fleet/aquifer/websocket/internal/heartbeats"
)

// pongWait is how long a page has to answer a ping before it counts as away. A dead socket shows much later than a backend gives
// up, which NiceGUI does after 2 s.
const pongWait = time.Second

// mutualWait is how long a backend that expects pings may get nothing. SignalR's client pings after 15 s, and its server gives up after 30 s.
const mutualWait = 20 * time.Second

// standIn answers the pings of a site's backend while the page is away. The backend gets one pong for each ping, because some
// start another timer with each. The monitor guards it, and each connection has its own.
type standIn struct {
	heartbeats.Classifier
	pings, pongs int         // received from the backend, and written to it
	overdue      int         // the number of the last ping that has waited for pongWait
	pingedAway   bool        // the last ping has arrived during a hold
	pageAt       time.Time   // of the page's last message
	quiet        *time.Timer // nil unless the backend expects pings
}

// owesPong reports whether the node must answer for the page.
func (s *standIn) owesPong() bool { return s.pongs < s.overdue }

// takePong reports whether the backend waits for a pong, and counts one if so.
func (s *standIn) takePong() bool {
	if s.pongs == s.pings {
		return false
	}
	s.pongs++
	return true
}

// onPing schedules the pong for a ping, and reports whether to record the ping. Of those during a hold, it keeps only the first,
// which a client without substitutes needs at its return.
func (b *backend) onPing() (record bool) {
	s, away := b.standIn, b.holder.Away()
	record = !away || !s.pingedAway
	s.pingedAway = away
	if !s.NeedsPong() {
		return record
	}
	s.pings++
	if b.pageIsFrozen() {
		return record
	}
	ping, wait := s.pings, pongWait
	if away {
		wait = 0
	}
	time.AfterFunc(wait, func() {
		b.mon.Lock()
		defer b.mon.Unlock()
		b.answerUpTo(s, ping)
	})
	return record
}

// pageIsFrozen reports whether a connected page has been silent for too long. A frozen tab keeps its socket, and gets no more time
// than an absent one.
func (b *backend) pageIsFrozen() bool {
	return !b.holder.Away() && time.Since(b.standIn.pageAt) > max(b.HoldGrace, b.MaxHoldTime)
}

// answerUpTo makes the node answer the pings up to this number that the page has not answered.
func (b *backend) answerUpTo(s *standIn, ping int) {
	s.overdue = max(s.overdue, ping)
	if s.owesPong() && b.TakesCommands() && !b.forwarding {
		b.mon.StartWorker(&b.forwarding, b.forward)
	}
}

// trackMessage returns the kind of the next message, and times the page's silence if the backend expects its pings.
func (b *backend) trackMessage(from heartbeats.Direction, payload []byte) heartbeats.Kind {
	s := b.standIn
	role := s.Classify(from, payload)
	switch {
	case s.quiet == nil && s.Mutual():
		s.quiet = time.AfterFunc(mutualWait, func() { b.onQuiet(s) })
	case s.quiet != nil && from == heartbeats.FromPage:
		s.quiet.Reset(mutualWait)
	}
	return role
}

// onQuiet counts the page's silence as a ping to answer, because such a backend sends none of its own while it has other messages.
func (b *backend) onQuiet(s *standIn) {
	b.mon.Lock()
	defer b.mon.Unlock()
	if b.standIn == s && b.TakesCommands() && !b.pageIsFrozen() {
		s.pings++
		b.answerUpTo(s, s.pings)
		s.quiet.Reset(mutualWait)
	}
}

// forwardPong writes a pong for the page, and reports whether that succeeded. It blocks.
func (b *backend) forwardPong() (written bool) {
	conn, kind := b.conn, websocket.MessageText
	pong, binary := b.standIn.Substitute()
	if binary {
		kind = websocket.MessageBinary
	}
	b.standIn.pongs++
	b.mon.Unlocked(func() { written = conn.Write(kind, pong) == nil })
	return written
}
