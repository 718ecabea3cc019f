package session

import (
	"time"

	"github.com/coder/websocket"

	"github.com/aquifer-fleet/aquifer/websocket/internal/heartbeats"
)

// pongWait is how long a page has to answer a ping before it counts as away. A dead socket shows much later than a backend gives
// up, which NiceGUI does after 2 s.
const pongWait = time.Second

// standIn answers the pings of a site's backend while the page is away. The backend gets one pong for each ping, because some
// start another timer with each. The monitor guards it, and each connection has its own.
type standIn struct {
	heartbeats.Classifier
	pings, pongs int       // received from the backend, and written to it
	overdue      int       // the number of the last ping that has waited for pongWait
	pingedAway   bool      // the last ping has arrived during a hold
	pageAt       time.Time // of the page's last message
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
	if s.Pong() == "" {
		return record
	}
	s.pings++
	if !away && time.Since(s.pageAt) > max(b.HoldGrace, b.MaxHoldTime) {
		return record // a frozen tab keeps its socket, and gets no more time than an absent one
	}
	ping, wait := s.pings, pongWait
	if away {
		wait = 0
	}
	time.AfterFunc(wait, func() {
		b.mon.Lock()
		defer b.mon.Unlock()
		s.overdue = max(s.overdue, ping)
		if s.owesPong() && b.TakesCommands() && !b.forwarding {
			b.mon.StartWorker(&b.forwarding, b.forward)
		}
	})
	return record
}

// forwardPong writes a pong for the page, and reports whether that succeeded. It blocks.
func (b *backend) forwardPong() (written bool) {
	conn, pong := b.conn, b.standIn.Pong()
	b.standIn.pongs++
	b.mon.Unlocked(func() { written = conn.Write(websocket.MessageText, []byte(pong)) == nil })
	return written
}
