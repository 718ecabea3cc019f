package egress

import (
	"context"
	"crypto/tls"
	"errors"
	"net/http"
	"net/url"
	"sync/atomic"
)

// maxUnprocessed is how often a request is sent again at once because the server did not process it. The limit keeps a
// server that rejects every stream from causing a reconnect loop.
const maxUnprocessed = 3

var errUnprocessed = errors.New("the server keeps closing connections without processing the request")

// adoptionKey is the context key of an *atomic.Pointer[tls.Conn], from which a transport's dial takes its connection.
type adoptionKey struct{}

var errAdoptionEnded = errors.New("the transport no longer needs the connection")

// adoptHTTP2 adds an established HTTP/2 connection to a transport, or closes it if the transport already has one to the host.
//
// A transport pools only the connections that it dials for a request. So adoptHTTP2 makes a request whose dial returns c. Its
// request target is invalid in both protocols, which the transport finds once it has the connection, and before it writes anything.
// That uses up stream 1, so the first real request has stream 3.
func adoptHTTP2(t *http.Transport, host string, c *tls.Conn) {
	var offered atomic.Pointer[tls.Conn]
	offered.Store(c)
	unsendable := &http.Request{URL: &url.URL{Scheme: "https", Host: host, Opaque: "\n"}, Header: http.Header{}}
	ctx := context.WithValue(context.Background(), adoptionKey{}, &offered)
	_, _ = t.RoundTrip(unsendable.WithContext(ctx)) //nolint:bodyclose // there is never a response
	if unused := offered.Swap(nil); unused != nil {
		_ = unused.Close()
	}
}

// http2Stream is an attempt's share of an HTTP/2 connection.
type http2Stream struct {
	conn   *conn // nil once the stream is closed
	first  bool  // no other stream was open when this one began
	number int64 // conn.streams, this one included
}

func (a *attempt) openStream(c *conn) {
	a.closeStream()
	a.h2 = http2Stream{conn: c, number: c.streams.Add(1), first: c.openStreams.Add(1) == 1}
}

func (a *attempt) closeStream() {
	if a.h2.conn != nil {
		a.h2.conn.openStreams.Add(-1)
		a.h2.conn = nil
	}
}

// headerOverflow reports whether err is the HTTP/2 client closing the connection because of this request's oversized
// response header. The client reports one huge field as a compression error and many fields as a protocol error, to every
// stream of the connection. The request is blamed only if it had the connection to itself.
func (a *attempt) headerOverflow(err error) bool {
	if !a.isHTTP2() || !a.h2.first || a.conn.streams.Load() != a.h2.number {
		return false
	}
	// Huffman coding shrinks a header to 5/8 at best.
	large := a.conn.received.Load()-a.receivedBase > a.transport.MaxResponseHeaderBytes/2
	return errorContains(err, textsCompression) || large && errorContains(err, textsProtocol)
}
