package main

import (
	"net/http"
	"strings"

	"github.com/coder/websocket"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
)

// offersSubprotocol reports whether r is a WebSocket handshake for Aquifer's subprotocol.
func offersSubprotocol(r *http.Request) bool {
	for name := range strings.SplitSeq(strings.Join(r.Header.Values("Sec-WebSocket-Protocol"), ","), ",") {
		if strings.TrimSpace(name) == protocol.Subprotocol {
			return true
		}
	}
	return false
}

// serveWebSocket is the sink's WebSocket backend. It logs each message and sends it back after the delay. With the subprotocol, it
// acknowledges each command first, and returns the payload in an event.
func (s *sink) serveWebSocket(w http.ResponseWriter, r *http.Request) {
	// The node forwards the browser's Origin, which never matches a backend's host.
	conn, err := websocket.Accept(w, r, &websocket.AcceptOptions{Subprotocols: []string{protocol.Subprotocol}, InsecureSkipVerify: true})
	if err != nil {
		return // Accept has sent the error
	}
	defer conn.CloseNow() //nolint:errcheck // the connection has ended already
	conn.SetReadLimit(-1) // the node limits the size
	ctx, raw := r.Context(), !offersSubprotocol(r)
	for {
		kind, data, err := conn.Read(ctx)
		if err != nil {
			return
		}
		if raw {
			err = s.logArrival(r, arrival{Session: r.Header.Get(protocol.HeaderSessionID), Bytes: int64(len(data))})
		} else {
			kind = websocket.MessageText
			data, err = s.acknowledge(r, conn, data)
		}
		if err != nil || !ctxtime.Sleep(ctx, s.delay) {
			return
		}
		if err := conn.Write(ctx, kind, data); err != nil {
			return
		}
	}
}

// acknowledge logs a command and sends its ack. It returns the event that echoes the command.
func (s *sink) acknowledge(r *http.Request, conn *websocket.Conn, data []byte) ([]byte, error) {
	command, err := protocol.Parse(data)
	if err == nil {
		err = command.CheckClient()
	}
	if err != nil {
		_ = conn.Close(websocket.StatusUnsupportedData, "not a command") // a failed close cannot be reported
		return nil, err
	}
	id := command.MessageID
	err = s.logArrival(r, arrival{Session: r.Header.Get(protocol.HeaderSessionID), Message: id, Bytes: int64(len(command.Payload))})
	if err != nil {
		return nil, err
	}
	ack := protocol.Envelope{Type: protocol.TypeAck, MessageID: id}
	event := protocol.Envelope{Type: protocol.TypeEvent, MessageID: "echo-" + command.StreamID.String(), CausedBy: id, Payload: command.Payload}
	return event.AppendJSON(nil), conn.Write(r.Context(), websocket.MessageText, ack.AppendJSON(nil))
}
