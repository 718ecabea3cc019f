package session

import (
	"context"
	"errors"
	"time"

	"github.com/coder/websocket"

	"github.com/aquifer-fleet/aquifer/websocket/protocol"
)

// lingerTimeout bounds the whole ending. A stalled client that resumes reading within it receives its close frame.
const lingerTimeout = 30 * time.Second

// ending is how a session ends.
type ending struct {
	cause  string               // the metric's label
	code   websocket.StatusCode // for the client; 0 if it is gone
	reason string
	// flush delivers everything recorded before the close frame.
	flush bool
	// clientClose is the client's close frame if the backend is to receive it.
	clientClose *websocket.CloseError
}

var (
	clientGone = ending{cause: "client_lost"}
	restarting = ending{cause: string(protocol.ReasonDraining), code: protocol.CloseRestart, reason: string(protocol.ReasonDraining), flush: true}
)

func tryAgain(reason protocol.Reason) ending {
	return ending{cause: string(reason), code: protocol.CloseTryAgainLater, reason: string(reason)}
}

func backendClosed(code websocket.StatusCode, reason string) ending {
	return ending{cause: string(protocol.ReasonBackendClosed), code: code, reason: reason, flush: true}
}

// clientEnded returns the ending for a read error. The library has already sent any close frame that is due.
func clientEnded(err error) ending {
	closed, ok := errors.AsType[websocket.CloseError](err)
	switch {
	case errors.Is(err, websocket.ErrMessageTooBig):
		return ending{cause: "message_too_big", code: protocol.CloseTooBig}
	case ok && protocol.EndsSession(int(closed.Code)):
		return ending{cause: "client_closed", clientClose: &closed}
	case ok:
		return ending{cause: "client_closed"}
	}
	return clientGone
}

// lifecycle decides how a session ends. The monitor guards it, except the contexts.
type lifecycle struct {
	// Storing ends the store calls on Cancel. Connecting ends the wait for a backend when the session ends.
	Storing, Connecting         context.Context
	stopStoring, stopConnecting context.CancelFunc
	// Outlasting ends the store calls that wait out an outage, with Storing or on StopOutlasting.
	Outlasting     context.Context
	StopOutlasting context.CancelFunc

	mon             *monitor
	shutDown, onEnd func()

	ending     *ending         // nil while the session lives
	firstCause protocol.Reason // of the first ending, which a later one may replace
	final      bool            // the ending can no longer be replaced
}

// Init prepares the lifecycle. The first ending runs shutDown in a goroutine. Each ending that takes effect calls onEnd.
func (l *lifecycle) Init(mon *monitor, shutDown, onEnd func()) {
	l.mon, l.shutDown, l.onEnd = mon, shutDown, onEnd
	l.Storing, l.stopStoring = context.WithCancel(context.Background())
	l.Outlasting, l.StopOutlasting = context.WithCancel(l.Storing)
	l.Connecting, l.stopConnecting = context.WithCancel(context.Background())
}

// End starts the ending. The first one decides, unless its flush is cut short: a client must not take a session for
// complete when entries are missing.
func (l *lifecycle) End(e ending) {
	first := l.ending == nil
	cutsFlushShort := !first && l.ending.flush && !e.flush && !l.final
	if !first && !cutsFlushShort {
		return
	}
	if first {
		l.firstCause = protocol.Reason(e.cause)
		l.stopConnecting()
		l.mon.Spawn(l.shutDown)
	}
	l.ending = &e
	l.onEnd()
	l.mon.Broadcast()
}

// Ending reports whether End was called.
func (l *lifecycle) Ending() bool { return l.ending != nil }

// Outcome returns the current ending. The session must be ending.
func (l *lifecycle) Outcome() ending { return *l.ending }

// FirstCause returns the cause of the first ending.
func (l *lifecycle) FirstCause() protocol.Reason { return l.firstCause }

// Finalize keeps later endings from replacing the current one.
func (l *lifecycle) Finalize() { l.final = true }

// Cancel ends all contexts. It does not need the monitor.
func (l *lifecycle) Cancel() {
	l.stopConnecting()
	l.stopStoring()
}
