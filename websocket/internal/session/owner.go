package session

import (
	"context"
	"errors"
	"maps"
	"net/http"
	"time"

	"github.com/aquifer-fleet/aquifer/websocket/internal/scheduler"
	"github.com/aquifer-fleet/aquifer/websocket/internal/socket"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

// LoginCheckTime is how long a backend gets to close a connection before its credentials count as accepted. Many check
// the login only after the upgrade.
const LoginCheckTime = 250 * time.Millisecond

// acceptanceWait is how long a new session's commands wait for the result of its first handshake. After a rejection
// they are still unconfirmed, so the client sends them again with its next credentials.
const acceptanceWait = 2 * time.Second

// ErrOtherBackend means that a socket has changed both the session's credentials and its backend. A server of the
// client's own would accept anything.
var ErrOtherBackend = errors.New("the session belongs to another backend")

var replaced = ending{
	cause: string(protocol.ReasonReplaced), code: protocol.CloseReplaced, reason: string(protocol.ReasonReplaced),
}

// Owner identifies the sockets that may use a session at /websocket. It is zero at a site, whose stored session ID
// includes the user. v0.12.0 stores none, and drops it from the connections that it changes.
type Owner struct {
	// Credentials and Backend are hashes.
	Credentials string `json:"credentials"`
	Backend     string `json:"backend"`
	// Accepted means that the backend has accepted a handshake with them.
	Accepted bool `json:"accepted,omitempty"`
}

func (o Owner) matches(other Owner) bool {
	return o.Credentials == other.Credentials && o.Backend == other.Backend
}

// Owns reports whether the socket may use a transcript without asking the backend: the transcript has the socket's
// credentials, or it is new.
func (s *Session) Owns(state transcript.State) bool {
	c := decodeConnections(state.Connections)
	return !s.tracker.ExcludedBy(c) && (c.Owner != Owner{} || state.Newest == 0)
}

// Excluded reports whether a transcript belongs to other credentials.
func (s *Session) Excluded(state transcript.State) bool {
	return s.tracker.ExcludedBy(decodeConnections(state.Connections))
}

// MayReplace reports whether the socket's backend can decide who uses a transcript.
func (s *Session) MayReplace(state transcript.State) bool {
	return s.mayReplace(decodeConnections(state.Connections).Owner)
}

func (s *Session) mayReplace(stored Owner) bool {
	own := s.tracker.Owner()
	return stored == Owner{} || stored.Backend == own.Backend || stored.Credentials == own.Credentials || s.defaultBackend
}

// Dial precedes Start. It makes a handshake like the session's own, but stores nothing. The response may be nil.
func (s *Session) Dial(ctx context.Context, state transcript.State) (*socket.Conn, *http.Response, error) {
	var lastID string
	var err error
	if !s.raw {
		s.mon.Lock()
		lastID, err = s.recorder.LastEventIDUpTo(state.At(state.Newest))
		s.mon.Unlock()
	}
	if err != nil {
		return nil, nil, err
	}
	conn, resp, _, err := s.backend.Handshake(ctx, lastID, time.Now())
	return conn, resp, err
}

// Replace precedes Start. It gives the transcript to the socket, whose credentials the backend has accepted. That ends
// the other sockets and their backend connections. The session takes over ticket, which is that of the adopted
// connection. before is the state from before the handshake.
func (s *Session) Replace(ctx context.Context, before transcript.State, ticket *scheduler.Ticket) error {
	s.adopted.Load().ticket = ticket
	s.tracker.Accept()
	own := s.tracker.Owner()
	wasClosed := decodeConnections(before.Connections).BackendClose.Code != 0
	stored, err := s.updateConnections(ctx, func(c *connections) {
		if c.Owner.matches(own) || !s.mayReplace(c.Owner) {
			return
		}
		// Commands that were queued with credentials that the backend has never accepted may be anyone's.
		c.dropsQueued = c.Owner != Owner{} && !c.Owner.Accepted
		open := len(c.Open)
		maps.DeleteFunc(c.Open, func(writer string, _ bool) bool { // a dead writer keeps its own marker
			return s.isLocal(writer) || s.SharedStore && !c.overdue()
		})
		// A backend that allows one connection for each user has just closed the old one.
		superseded := c.BackendClose.Code != 0 && !wasClosed
		if superseded {
			c.BackendClose = cause{}
		}
		if len(c.Open) < open || superseded || c.dropsQueued && before.Queued > 0 {
			c.Lost = cause{Reason: protocol.ReasonReplaced}
		}
		c.Owner = own
		c.Holder = ""
	})
	if err == nil && !stored.Owner.matches(own) {
		return ErrOtherBackend
	}
	return err
}

// ExcludedBy reports whether the session belongs to other credentials than this socket's.
func (t *tracker) ExcludedBy(c connections) bool {
	if c.Owner == (Owner{}) { // a live connection is then one of v0.12.0
		return t.Unaccepted() && c.isLive()
	}
	return !c.Owner.matches(t.owner)
}

// Unaccepted reports whether the backend has yet to accept the socket's credentials.
func (t *tracker) Unaccepted() bool { return !t.atSite() && !t.owner.Accepted }

// Owner returns the socket's own.
func (t *tracker) Owner() Owner { return t.owner }

// Accept notes that the backend has accepted the socket's credentials. The next batch stores that.
func (t *tracker) Accept() { t.owner.Accepted = true }

// acceptIfKept counts the credentials as accepted once conn has lasted for LoginCheckTime.
func (b *backend) acceptIfKept(conn *socket.Conn) {
	if !b.tracker.Unaccepted() {
		return
	}
	time.AfterFunc(LoginCheckTime, func() {
		b.mon.Lock()
		defer b.mon.Unlock()
		if b.conn == conn {
			b.tracker.Accept()
		}
	})
}

// EndIfReplaced ends the session if a stored state excludes this socket, and reports whether it did. A client that has
// lost to accepted credentials must not reconnect, or the two would replace each other forever.
func (t *tracker) EndIfReplaced(stored string) bool {
	if stored == t.stored {
		return false
	}
	if t.atSite() {
		return t.endIfOtherHost(stored)
	}
	c := decodeConnections(stored)
	switch {
	case !t.ExcludedBy(c):
		return false
	case c.Owner.Accepted:
		t.recorder.Stop(replaced)
	default:
		t.recorder.Stop(tryAgain(protocol.ReasonOwnerLost))
	}
	return true
}

// ownerIsDue reports whether this socket must store its Owner. A follower does not know whose connection it shares
// once that has been dropped.
func (t *tracker) ownerIsDue(stored Owner) bool {
	if stored == (Owner{}) {
		return t.Unaccepted() || t.open && !t.atSite()
	}
	return t.owner.Accepted && !stored.Accepted
}
