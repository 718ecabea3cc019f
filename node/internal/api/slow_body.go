package api

import (
	"io"
	"net/http"
	"time"
)

// A body at a route's port may take long, but must keep arriving. It needs leastBodyRate, and a rate at which it would be whole within
// longestBodyTime, because the node reserves the memory for a large body at once. A client that trickles thus holds neither for long.
const (
	leastBodyRate   = 500 // bytes a second
	longestBodyTime = time.Hour
)

// slowBody moves the read deadline of a request as its body arrives. The deadline is at most bodyTimeout ahead.
type slowBody struct {
	io.ReadCloser
	conn     *http.ResponseController
	perByte  time.Duration
	deadline time.Time
}

func newSlowBody(r *http.Request, conn *http.ResponseController, deadline time.Time) *slowBody {
	perByte := min(time.Second/leastBodyRate, longestBodyTime/time.Duration(max(r.ContentLength, 1)))
	return &slowBody{ReadCloser: r.Body, conn: conn, perByte: perByte, deadline: deadline}
}

func (b *slowBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if err == nil {
		now := time.Now()
		b.deadline = now.Add(min(b.deadline.Sub(now)+time.Duration(n)*b.perByte, bodyTimeout))
		_ = b.conn.SetReadDeadline(b.deadline) // fails only without a connection
	}
	return n, err
}
