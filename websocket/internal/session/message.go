package session

import (
	"errors"
	"time"

	"github.com/coder/websocket"

	"github.com/aquifer-fleet/aquifer/websocket/internal/socket"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

// parse decodes a message and validates it with check.
func parse(kind websocket.MessageType, data []byte, check func(*protocol.Envelope) error) (protocol.Envelope, error) {
	if kind != websocket.MessageText {
		return protocol.Envelope{}, errors.New("a message must be a text frame, got a binary one")
	}
	e, err := protocol.ParseInbound(data)
	if err == nil {
		err = check(&e)
	}
	return e, err
}

// checkCommand is CheckClient, and also accepts an unrecorded command and a cancellation.
func checkCommand(e *protocol.Envelope) error {
	if e.Type == protocol.TypeCancel {
		return nil
	}
	command := *e
	if command.Type == protocol.TypeRelay {
		command.Type = protocol.TypeCommand
	}
	return command.CheckClient()
}

func entryOf(from transcript.Direction, e *protocol.Envelope, generation int64) transcript.Entry {
	return transcript.Entry{
		Direction: from, Type: e.Type, MessageID: e.MessageID, CausedBy: e.CausedBy, Payload: e.Payload,
		Generation: generation, RecordedAt: time.Now().UnixMilli(),
	}
}

func connectedStatus(generation int64, subprotocol string) protocol.Envelope {
	return protocol.Envelope{Type: protocol.TypeStatus, State: protocol.StateConnected, Generation: generation, Subprotocol: subprotocol}
}

// sendRaw writes a command's payload as one message.
func sendRaw(conn *socket.Conn, payload []byte) error {
	message, binary, err := protocol.RawMessage(payload)
	switch {
	case err != nil: // only a socket that is not raw records such a command
		return conn.Write(websocket.MessageText, payload)
	case binary:
		return conn.Write(websocket.MessageBinary, message)
	}
	return conn.Write(websocket.MessageText, message)
}
