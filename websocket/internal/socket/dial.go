package socket

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	neturl "net/url"
	"time"

	"github.com/coder/websocket"

	"github.com/aquifer-fleet/aquifer/internal/network/cafile"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
)

// ErrSubprotocol means that the server upgraded the connection without selecting aqueduct.v1.
var ErrSubprotocol = errors.New("the server did not select the subprotocol " + protocol.Subprotocol)

const (
	// maxResponseBytes bounds the response to a handshake.
	maxResponseBytes = 64 << 10
	// handshakeBufferBytes fits a usual response. A longer one takes more reads.
	handshakeBufferBytes = 512
	// rejectionTimeout bounds the wait for the body of a rejection.
	rejectionTimeout = 500 * time.Millisecond
)

// Dialer opens WebSocket connections.
type Dialer struct {
	Options
	// DialContext opens the network connection.
	DialContext func(ctx context.Context, network, address string) (net.Conn, error)
	// TLS configures wss connections; nil trusts the system's roots.
	TLS *tls.Config
	// Authorities, if not nil, replaces the system's roots.
	Authorities *cafile.File
	// Prepare, if not nil, may change the header of the final request.
	Prepare func(*http.Request)
	// Subprotocols are offered besides aqueduct.v1, which the server must select.
	Subprotocols []string
	// Raw offers only Subprotocols, and lets the server select none.
	Raw bool
}

// Dial opens a connection and follows no redirect. It returns the server's response, if there was one, also with an error.
// The response of a rejected handshake holds the first KiB of its body and need not be closed.
func (d Dialer) Dial(ctx context.Context, url string, header http.Header) (*Conn, *http.Response, error) {
	h, c := &handshake{Dialer: d}, newConn(d.Options)
	c.masks = true
	client := &http.Client{Transport: h, CheckRedirect: noRedirect} //nolint:forbidigo // the caller's DialContext is the egress guard
	offered := d.Subprotocols
	if !d.Raw {
		offered = append([]string{protocol.Subprotocol}, offered...)
	}
	ws, resp, err := websocket.Dial(ctx, url, &websocket.DialOptions{HTTPClient: client, HTTPHeader: header, Subprotocols: offered, OnPingReceived: c.onPing})
	if h.stream != nil && !d.Raw && resp.Header.Get("Sec-WebSocket-Protocol") != protocol.Subprotocol {
		if ws != nil {
			_ = ws.CloseNow()
		}
		return nil, resp, ErrSubprotocol
	}
	if withURL, ok := errors.AsType[*neturl.Error](err); ok {
		err = withURL.Err // the URL may carry a token
	}
	if err != nil {
		return nil, resp, err
	}
	return c.attach(ws, h.stream), resp, nil
}

func noRedirect(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }

// handshake is the http.RoundTripper of one Dial. An http.Transport would add three goroutines and 8 KiB of buffers to every
// handshake for a connection pool that is never used.
type handshake struct {
	Dialer
	stream *stream // set by an upgrade
}

func (h *handshake) RoundTrip(r *http.Request) (*http.Response, error) {
	if h.Prepare != nil {
		r = r.Clone(r.Context())
		h.Prepare(r)
	}
	host, secure, port := r.URL.Hostname(), r.URL.Scheme == "https", "80"
	if secure {
		port = "443"
	}
	raw, err := h.DialContext(r.Context(), "tcp", net.JoinHostPort(host, cmp.Or(r.URL.Port(), port)))
	if err != nil {
		return nil, err
	}
	conn := raw
	if secure {
		config := cmp.Or(h.TLS.Clone(), &tls.Config{MinVersion: tls.VersionTLS12})
		config.ServerName = host
		config.Renegotiation = tls.RenegotiateFreelyAsClient // IIS asks for a certificate after the request
		config.RootCAs = cmp.Or(config.RootCAs, h.Authorities.Pool())
		conn = tls.Client(raw, config)
	}
	stop := context.AfterFunc(r.Context(), func() { _ = raw.Close() })
	resp, early, err := exchange(conn, r)
	if !stop() {
		err = r.Context().Err()
	}
	if err != nil {
		_ = raw.Close()
		return nil, err
	}
	if resp.StatusCode != http.StatusSwitchingProtocols {
		_ = raw.Close()
		return resp, nil
	}
	h.stream = newStream(conn, raw, early)
	resp.Body = h.stream
	return resp, nil
}

// exchange sends the request and reads the response. early is what the server has sent after an upgrade response.
func exchange(conn net.Conn, r *http.Request) (_ *http.Response, early []byte, _ error) {
	request := buffers.Get().(*bytes.Buffer)
	defer recycle(request)
	if err := r.Write(request); err != nil {
		return nil, nil, err
	}
	if _, err := conn.Write(request.Bytes()); err != nil {
		return nil, nil, err
	}
	reader := bufio.NewReaderSize(io.LimitReader(conn, maxResponseBytes), handshakeBufferBytes)
	resp, err := http.ReadResponse(reader, r)
	for err == nil && resp.StatusCode < http.StatusOK && resp.StatusCode != http.StatusSwitchingProtocols {
		resp, err = http.ReadResponse(reader, r) // skips an informational response
	}
	if err != nil {
		return nil, nil, err
	}
	if resp.StatusCode == http.StatusSwitchingProtocols {
		early, _ = reader.Peek(reader.Buffered()) // cannot fail
		return resp, bytes.Clone(early), nil
	}
	_ = conn.SetReadDeadline(time.Now().Add(rejectionTimeout))
	body, _ := io.ReadAll(io.LimitReader(resp.Body, 1<<10)) // the status and the header count even if the body is cut off
	resp.Body = io.NopCloser(bytes.NewReader(body))
	return resp, nil, nil
}
