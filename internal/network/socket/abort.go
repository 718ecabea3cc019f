package socket

import (
	"net/http"
	"sync/atomic"
	"time"
)

// ResetOnAbort makes an aborted response visible to an HTTP/1.0 client, such as nginx by default. HTTP/1.0 has no chunked encoding,
// so the client would take a normal close for the end of the body. The connection is reset instead, also if the process dies.
//
// The handler writes to the returned writer, aborts by setting a write deadline in the past, and calls done before it returns.
func ResetOnAbort(w http.ResponseWriter, r *http.Request) (_ http.ResponseWriter, done func()) {
	s := Of(r)
	if s == nil || r.ProtoAtLeast(1, 1) {
		return w, func() {}
	}
	resetOnClose(s.raw, true)
	watcher := &abortWatcher{ResponseWriter: w}
	return watcher, func() { resetOnClose(s.raw, watcher.aborted.Load()) }
}

type abortWatcher struct {
	http.ResponseWriter
	aborted atomic.Bool // another goroutine may abort
}

// Unwrap is for http.ResponseController.
func (a *abortWatcher) Unwrap() http.ResponseWriter { return a.ResponseWriter }

// SetWriteDeadline is for http.ResponseController.
func (a *abortWatcher) SetWriteDeadline(t time.Time) error {
	if !t.IsZero() && t.Before(time.Now()) {
		a.aborted.Store(true)
	}
	return http.NewResponseController(a.ResponseWriter).SetWriteDeadline(t)
}
