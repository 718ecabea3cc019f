package mux

import (
	"io"
	"net/http"
	"time"
)

// discardTimeout bounds the time that DiscardBody reads.
const discardTimeout = 30 * time.Second

// DiscardBody reads the rest of a request that is about to be rejected. Many HTTP/1 clients send the whole body before they read
// the response, and report a broken pipe instead of the status if the server closes the connection first.
func DiscardBody(w http.ResponseWriter, r *http.Request) {
	if r.ProtoMajor != 1 || r.ContentLength == 0 || r.Header.Get("Expect") != "" { // with Expect, the client reads first
		return
	}
	_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(discardTimeout)) // fails only without a connection
	_, _ = io.Copy(io.Discard, r.Body)                                                // the rejection is sent in any case
}
