package websockets_test

import (
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
)

func wsResume(session string, last protocol.Envelope) string {
	return "session_id=" + session + "&after=" + last.StreamID.String()
}
