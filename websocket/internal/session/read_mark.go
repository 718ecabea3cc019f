package session

import (
	"context"
	"time"

	"github.com/aquifer-fleet/aquifer/websocket/protocol"
)

// readDelay lets the results of a replay or a burst share one write.
const readDelay = time.Second

// readMark records in the store which results a client has got. The monitor guards it.
type readMark struct {
	upTo      protocol.Cursor
	scheduled bool
}

// markRead notes that a job's result was written to the client. The write may follow the end of the session.
func (e *env) markRead(position protocol.Cursor) {
	e.read.upTo = position
	if e.read.scheduled {
		return
	}
	e.read.scheduled = true
	time.AfterFunc(readDelay, func() {
		e.mon.Lock()
		upTo := e.read.upTo
		e.read.scheduled = false
		e.mon.Unlock()
		// After an error, the result is only spared for longer.
		_ = e.Closings.For(e.id).Do(context.Background(), func(ctx context.Context) error { return e.Store.MarkRead(ctx, e.id, upTo) })
	})
}
