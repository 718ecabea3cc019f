package egress

import "context"

// watchCancel arranges for the connection to be closed when the attempt's context ends. If that context is Config.Context,
// it only flags the connection, because the dialer watches that context once and closes all flagged connections.
func (e *exchange) watchCancel() {
	a := e.attempt
	switch a.Done() {
	case nil:
	case e.pool.dialer.sharedDone:
		e.conn.usesSharedCtx.Store(true)
		if a.Err() != nil { // the context may have ended before the flag was set
			e.conn.closeFunc()
		}
	default:
		e.stopCancel = context.AfterFunc(a.Context, e.conn.closeFunc)
	}
}

// unwatchCancel undoes watchCancel. It returns false if a cancellation may have closed the connection.
func (e *exchange) unwatchCancel() bool {
	switch {
	case e.stopCancel != nil:
		return e.stopCancel()
	case e.conn.usesSharedCtx.Load():
		e.conn.usesSharedCtx.Store(false)
		return e.attempt.Err() == nil
	default:
		return true
	}
}
