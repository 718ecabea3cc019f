package main

import (
	"context"
	"fmt"
	"net/http"

	"github.com/coder/websocket"
)

// wsProtocol is how a client exchanges a session's messages with a proxy.
type wsProtocol interface {
	// dial opens a new session if epoch is empty. Otherwise the proxy replays the session from its start.
	dial(ctx context.Context, session int, epoch string) (*websocket.Conn, error)
	// encode returns the frame that carries a command.
	encode(session int, command []byte) []byte
	// decode returns the messages of a frame that conn has received.
	decode(conn *websocket.Conn, frame []byte) ([][]byte, error)
}

// nodeProtocol is aqueduct.v1, in which a frame is one message.
type nodeProtocol struct {
	proxy, backend string // host:port
	route          bool   // connect through the route "bench"
}

func (p nodeProtocol) dial(ctx context.Context, session int, epoch string) (*websocket.Conn, error) {
	url := fmt.Sprintf("ws://%s/websocket?session_id=bench-%d", p.proxy, session)
	switch {
	case p.route:
		url = "ws://" + p.proxy + "/via/bench/echo"
	case epoch != "":
		url += "&epoch=" + epoch
	}
	conn, _, err := websocket.Dial(ctx, url, &websocket.DialOptions{ //nolint:bodyclose // Dial closes it
		Subprotocols: []string{wsSubprotocol},
		HTTPHeader:   http.Header{wsUpstreamHeader: {"ws://" + p.backend + "/echo"}},
	})
	return conn, err
}

func (nodeProtocol) encode(_ int, command []byte) []byte { return command }

func (nodeProtocol) decode(_ *websocket.Conn, frame []byte) ([][]byte, error) {
	return [][]byte{frame}, nil
}
