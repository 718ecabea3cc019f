package session

import (
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/coder/websocket"

	"github.com/aquifer-fleet/aquifer/websocket/protocol"
)

// probeTimeout is how long a writer on another node has to confirm that its backend connection is still being recorded.
const probeTimeout = 2 * time.Second

// RecordOpening stores that a backend connection is about to open, so that a crash from now on leaves a trace. It doubts the
// other open connections, except those of this process. It blocks.
func (t *tracker) RecordOpening() {
	t.Commit(func(c *connections) {
		for writer := range c.Open {
			c.Open[writer] = t.isLocal(writer)
		}
		c.Open[t.writer] = true
		t.open = true
	})
}

// RecordFailedDial undoes RecordOpening. A backend that got the request may have accepted it and sent messages, unless its
// response was read. It blocks.
func (t *tracker) RecordFailedDial(unanswered bool) {
	t.open = false
	t.Commit(func(c *connections) {
		delete(c.Open, t.writer)
		if unanswered && !t.raw {
			c.Lost = cause{Reason: protocol.ReasonBackendLost}
		}
	})
}

// MarkEarlierLosses records one marker for the connections that have ended badly, unless the backend resends what they have
// lost. It blocks.
func (t *tracker) MarkEarlierLosses(resent bool) {
	doubted := func() bool { return slices.Contains(slices.Collect(maps.Values(t.current.Open)), false) }
	if t.recorder.Stopped() || !doubted() && t.current.Lost.Reason == "" {
		return
	}
	if t.SharedStore && !resent {
		t.mon.AwaitFor(probeTimeout, func() bool { return !doubted() || t.life.Ending() })
	}
	t.Commit(func(c *connections) {
		c.dropDoubted()
		if resent {
			c.Lost = cause{}
		}
		c.markLost()
	})
}

// RecordEnd stores that the backend connection has ended with err, after its last message. It blocks.
func (t *tracker) RecordEnd(err error) {
	closed, clean := errors.AsType[websocket.CloseError](err)
	why := cause{Reason: protocol.ReasonBackendLost}
	switch {
	case t.raw && t.life.Ending():
		why.Reason = t.life.FirstCause()
	case clean:
		why = closedBy(closed)
	case errors.Is(err, errBadMessage):
		why = cause{Reason: protocol.ReasonBackendProtocol, Detail: err.Error()}
	}
	t.open = false
	t.Commit(func(c *connections) {
		delete(c.Open, t.writer)
		c.Generation, c.Subprotocol = 0, ""
		switch {
		case !t.raw && clean: // the close frame follows the backend's last message
		case !t.raw, why.Reason == protocol.ReasonClientClosed, why.refusesCredentials():
			c.Lost = why
		case protocol.EndsSession(why.Code):
			c.BackendClose = why
		default:
			c.mark(why)
		}
	})
}
