package session

import (
	"context"
	"time"

	"github.com/aquifer-fleet/aquifer/websocket/internal/socket"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

// inboxLoginTime is how long a site's inbox socket lasts. No backend closes it after a logout, so its client reconnects
// and shows its login again.
const inboxLoginTime = 5 * time.Minute

var pageEnded = ending{cause: "history_sent", code: protocol.CloseNormal, flush: true}

// StartReading is Start for a socket that has no backend, and changes nothing in the transcript. If until is zero, the
// socket is an inbox. Otherwise it closes after the entry at that position.
func (s *Session) StartReading(conn *socket.Conn, after, until protocol.Cursor, state transcript.State, done func()) {
	s.dropAdopted()
	s.mon.Lock()
	defer s.mon.Unlock()
	s.readOnly = true
	s.raw = false // no holder concerns it
	stop := func() bool { return false }
	s.mon.OnFinish(func() {
		stop()
		s.Discard()
		done()
	})
	s.tracker.Start(state.Connections)
	if !until.IsZero() {
		state.Newest = until.Seq
	}
	s.client.Start(conn, after, state.Bounds, s.Partial, nil)
	if until.IsZero() {
		s.startRenewals(state.Epoch)
		s.client.Notify(connectedStatus(0, ""))
		if s.atSite() {
			stop = time.AfterFunc(inboxLoginTime, s.Restart).Stop
		}
		return
	}
	s.client.EndAtReplay()
	s.life.End(pageEnded)
}

// MayRead reports whether a socket at /websocket may use a transcript as an inbox: the transcript has the socket's
// credentials, or has never had a backend.
func (s *Session) MayRead(ctx context.Context, state transcript.State) (bool, error) {
	c := decodeConnections(state.Connections)
	if c.Owner != (Owner{}) || state.Connections != "" {
		return c.Owner.matches(s.tracker.Owner()), nil
	}
	page, err := s.Store.Read(ctx, s.id, state.At(0), 2) // v0.12.0 stores no owner; the first entry may be a marker
	for i := range page.Entries {
		if e := &page.Entries[i]; !e.Appended() && e.Type != protocol.TypeLoss {
			return false, nil
		}
	}
	return true, err
}

// EndAtReplay delivers the entries that the client has started with, and no later ones.
func (c *client) EndAtReplay() {
	c.merge.EndAtReplay()
	c.StartDelivery()
}

// IsOfOtherHost reports whether a transcript's Connections name another host than the socket's.
func (e *env) IsOfOtherHost(stored string) bool {
	if e.site.Host == "" {
		return false
	}
	host, _ := HostsOf(stored)
	return host != "" && host != e.site.Host
}

// endIfOtherHost ends the socket if its transcript is no longer that of its host, and reports whether it did. The
// client's next handshake finds the right one.
func (t *tracker) endIfOtherHost(stored string) bool {
	ends := t.IsOfOtherHost(stored)
	if ends {
		t.recorder.Stop(tryAgain(protocol.ReasonReplayGap))
	}
	return ends
}

// HostsOf returns the host that a transcript's Connections name, or "", and the other hosts that they list.
func HostsOf(stored string) (host string, others []string) {
	c := decodeConnections(stored)
	return c.Host, c.OtherHosts
}

// WithHosts returns a transcript's Connections with those hosts.
func WithHosts(stored, host string, others []string) string {
	c := decodeConnections(stored)
	c.Host = host
	c.OtherHosts = others
	return c.encode()
}
