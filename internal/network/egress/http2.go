package egress

import (
	"crypto/tls"
	"errors"
	"net/http"
	"sync/atomic"

	"golang.org/x/net/http2"
)

// maxUnprocessed is how often a request is sent again at once because the server did not process it. The limit keeps a
// server that rejects every stream from causing a reconnect loop.
const maxUnprocessed = 3

var errUnprocessed = errors.New("the server keeps closing connections without processing the request")

// enableHTTP2 adds HTTP/2 to a transport and counts the streams that servers reset with PROTOCOL_ERROR.
//
// The HTTP/2 client repeats a request after GOAWAY or REFUSED_STREAM, which guarantee that the server did not process it
// (RFC 9113, 8.7). It also repeats one after PROTOCOL_ERROR, which guarantees nothing. Only its error counter tells the
// cases apart, and the client bundled with Go 1.26 ignores HTTP2Config.CountError.
//
//nolint:staticcheck // deprecated in favour of that field
func enableHTTP2(t *http.Transport, resets *atomic.Int64) {
	h2, err := http2.ConfigureTransports(t)
	if err != nil {
		return // HTTP/2 is enabled already
	}
	h2.CountError = func(kind string) {
		if kind == "recv_rststream_PROTOCOL_ERROR" {
			resets.Add(1)
		}
	}
}

// adoptHTTP2 adds an established HTTP/2 connection to a transport, as the transport does with the connections that it dials.
// The transport closes the connection if it already has one to the host.
func adoptHTTP2(t *http.Transport, host string, c *tls.Conn) {
	adopt, ok := t.TLSNextProto[http2.NextProtoTLS]
	if !ok {
		_ = c.Close() // the transport dials its own connection
		return
	}
	adopt(host, c) // after a failure too, the transport dials its own connection
}

// http2Stream is an attempt's share of an HTTP/2 connection.
type http2Stream struct {
	conn   *conn // nil once the stream is closed
	first  bool  // no other stream was open when this one began
	number int64 // conn.streams, this one included
	resets int64 // Client.resets when the stream began
}

func (a *attempt) openStream(c *conn) {
	a.closeStream()
	a.h2 = http2Stream{conn: c, number: c.streams.Add(1), first: c.openStreams.Add(1) == 1, resets: a.client.resets.Load()}
}

func (a *attempt) closeStream() {
	if a.h2.conn != nil {
		a.h2.conn.openStreams.Add(-1)
		a.h2.conn = nil
	}
}

// unprocessed reports whether the server guarantees that it did not process a request that the transport wants to repeat.
// The counter covers all connections, so the result errs towards false.
func (a *attempt) unprocessed() bool { return a.isHTTP2() && a.client.resets.Load() == a.h2.resets }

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
