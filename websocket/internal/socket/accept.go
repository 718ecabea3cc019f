package socket

import (
	"bufio"
	"bytes"
	"crypto/tls"
	"net"
	"net/http"

	"github.com/coder/websocket"

	"github.com/aquifer-fleet/aquifer/websocket/protocol"
)

// bufferBytes is the size of an accepted connection's two buffers, in place of the server's 4 KiB. Longer messages bypass them.
const bufferBytes = 512

// Accept upgrades a request from any origin. On an error the caller writes the response.
func Accept(w http.ResponseWriter, r *http.Request, o Options) (*Conn, error) {
	u, c := &upgrader{ResponseWriter: w}, newConn(o)
	ws, err := websocket.Accept(u, r, &websocket.AcceptOptions{
		Subprotocols: []string{protocol.Subprotocol}, InsecureSkipVerify: true, OnPingReceived: c.onPing,
		CompressionMode: websocket.CompressionNoContextTakeover, // keeps no state for an idle connection
	})
	if err != nil {
		return nil, err
	}
	c.compresses = w.Header().Get("Sec-WebSocket-Extensions") != ""
	return c.attach(ws, u.stream), nil
}

// upgrader captures the connection that the library takes over, and drops the library's plain-text error responses.
type upgrader struct {
	http.ResponseWriter
	stream *stream
}

func (u *upgrader) WriteHeader(status int) {
	if status == http.StatusSwitchingProtocols {
		u.ResponseWriter.WriteHeader(status)
	}
}

func (u *upgrader) Write(p []byte) (int, error) { return len(p), nil }

func (u *upgrader) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	conn, rw, err := http.NewResponseController(u.ResponseWriter).Hijack()
	if err != nil {
		return nil, nil, err
	}
	raw := conn
	if secure, ok := conn.(*tls.Conn); ok {
		raw = secure.NetConn()
	}
	early, _ := rw.Peek(rw.Reader.Buffered()) // cannot fail
	u.stream = newStream(conn, raw, bytes.Clone(early))
	return u.stream, bufio.NewReadWriter(bufio.NewReaderSize(u.stream, bufferBytes), bufio.NewWriterSize(u.stream, bufferBytes)), nil
}
