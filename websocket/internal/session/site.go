package session

import (
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/coder/websocket"

	"github.com/aquifer-fleet/aquifer/websocket/internal/scheduler"
	"github.com/aquifer-fleet/aquifer/websocket/internal/socket"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
)

// Site is how a session at a route's port differs from one at /websocket, which has the zero Site.
type Site struct {
	// Dialer replaces Shared.Dialer. It leads through the route, whose queue replaces the scheduler.
	Dialer *socket.Dialer
	// Visitor is whose share of the holds the session takes.
	Visitor string
	// Named means that a client's close frame leaves the backend connection to the other tabs, and that a socket without a cursor
	// opens the session again after the backend has closed it.
	Named bool
	// OneConnection means that the socket ends with the backend connection that it has started on, as a direct one would.
	OneConnection bool
	// Commands means that the client gets the commands too.
	Commands bool
	// Confirms means that the client sends typeOpened. Until then it may have aborted its handshake, so nothing is held for it.
	Confirms bool
	// URL is the path and the query of the backend's handshake.
	URL string
	// Host is the site's, at its session_path.
	Host string
	// LoginEnded checks the headers of this socket again. It is called only after another socket's Join.
	LoginEnded func(context.Context) (bool, error)
}

// connectionLost ends a socket with Site.OneConnection, after its loss marker. The code tells any client not to reconnect.
var connectionLost = ending{
	cause: string(protocol.ReasonBackendLost), code: protocol.CloseRefusedBase + http.StatusBadGateway,
	reason: string(protocol.ReasonBackendLost), flush: true,
}

// dialed is a backend connection that a handshake has opened.
type dialed struct {
	conn *socket.Conn
	response
	ticket *scheduler.Ticket // nil at a site
}

// Adopt gives the session a connection to use in place of its first dial. It closes the connection if it needs none.
func (s *Session) Adopt(conn *socket.Conn, header http.Header) {
	s.adopted.Store(&dialed{conn: conn, response: response{http.StatusSwitchingProtocols, header}})
}

func (e *env) dropAdopted() {
	if d := e.adopted.Swap(nil); d != nil {
		d.ticket.Release()
		go d.conn.Close(websocket.StatusNormalClosure, "")
	}
}

func (e *env) atSite() bool { return e.site.Dialer != nil }

func (e *env) dialer() socket.Dialer {
	if e.atSite() {
		return *e.site.Dialer
	}
	return e.Dialer
}

// join queues the session for a backend connection.
func (e *env) join(host string) *scheduler.Ticket {
	if e.atSite() {
		return scheduler.Unlimited()
	}
	return e.Scheduler.Join(host)
}

// clientEnded returns the ending for a read error. A site's backend must get each close that it would get directly, which includes 3000
// to 3999, unless other tabs may still use its connection.
func (s Site) clientEnded(err error, leaving bool) ending {
	e := clientEnded(err)
	if leaving && e.clientClose == nil {
		e.clientClose = &websocket.CloseError{Code: websocket.StatusGoingAway}
	}
	if closed, ok := errors.AsType[websocket.CloseError](err); ok && s.Dialer != nil && closed.Code >= 3000 {
		e.clientClose = &closed
	}
	if s.Named {
		e.clientClose = nil
	}
	return e
}

// holdGrace is longer by default for a site's unnamed session. Its page announces its departure, and cannot recover from the history.
func (e *env) holdGrace() time.Duration {
	if e.atSite() && !e.site.Named && e.MaxHoldTime > 0 {
		return max(e.HoldGrace, e.MaxHoldTime/2)
	}
	return e.HoldGrace
}
