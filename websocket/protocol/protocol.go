// Package protocol defines aqueduct.v1, the WebSocket subprotocol that clients, nodes and backends speak: the envelope,
// its vocabulary and the cursor. It does no I/O. docs/reference/websocket-protocol.md describes the exchange.
package protocol

// Subprotocol must be offered by the client and selected by the backend.
const Subprotocol = "aqueduct.v1"

// Query parameters of the handshake.
const (
	ParamSessionID = "session_id"
	// ParamAfter is the cursor of the last ack or event that the client has processed.
	ParamAfter = "after"
	// ParamEpoch is the epoch that the client last saw.
	ParamEpoch = "epoch"
	// ParamOnGap set to OnGapMessage reports a replay gap on the socket instead of with status 409, which a browser cannot read.
	ParamOnGap   = "on_gap"
	OnGapMessage = "message"
)

// Headers of the handshakes.
const (
	// HeaderUpstreamURL names the backend in the client's request.
	HeaderUpstreamURL = "X-Aqueduct-Upstream-URL"
	// HeaderSessionID names the session in the node's request to the backend.
	HeaderSessionID = "X-Aqueduct-Session-ID"
	// HeaderMaxConnections and HeaderConnectRPS advertise capacity in the backend's response.
	HeaderMaxConnections = "X-Aqueduct-WS-Max-Connections"
	HeaderConnectRPS     = "X-Aqueduct-WS-Connect-Rps"
)

// MaxIDBytes is the longest session_id, message_id or caused_by.
const MaxIDBytes = 256

// Type is the type of a message.
type Type string

// Message types.
const (
	TypeCommand         Type = "command"           // from the client
	TypeAck             Type = "ack"               // from the backend; message_id is the command's
	TypeEvent           Type = "event"             // from the backend
	TypeCapacity        Type = "aqueduct.capacity" // from the backend, for the node
	TypeCommandRecorded Type = "command_recorded"  // from the node
	TypeStatus          Type = "status"            // from the node
	TypeError           Type = "error"             // from the node
)

// State is the state in a status message.
type State string

// States of a socket.
const (
	StateReplaying      State = "replaying"       // with epoch
	StateReplayComplete State = "replay_complete" // with epoch
	StateWaiting        State = "waiting"         // with position
	StateConnecting     State = "connecting"
	StateConnected      State = "connected"       // with generation
	StateReconnecting   State = "reconnecting"    // with reason and retry_after_ms
	StateServerDraining State = "server_draining" // with reason and retry_after_ms
)

// Reason is the machine-readable cause in an error message, a status message or a close frame.
type Reason string

// Reasons.
const (
	// ReasonInvalidMessage means that the client's message was not a valid command and was not recorded.
	ReasonInvalidMessage Reason = "invalid_message"
	// ReasonDraining means that the node is shutting down. A command rejected with it was not recorded by this socket.
	ReasonDraining Reason = "server_draining"
	// ReasonMaybeExecuted means that the command may have reached the backend, is unanswered and will not be forwarded again.
	ReasonMaybeExecuted Reason = "maybe_executed"
	// ReasonReplayGap means that the transcript no longer holds everything after the client's cursor.
	ReasonReplayGap Reason = "replay_gap"
	// ReasonSlowReader means that the client did not read fast enough.
	ReasonSlowReader Reason = "slow_reader"
	// ReasonStoreUnavailable means that the transcript could not be written or read in time.
	ReasonStoreUnavailable Reason = "store_unavailable"
	// ReasonBackendUnavailable means that the handshake with the backend failed.
	ReasonBackendUnavailable Reason = "backend_unavailable"
	// ReasonBackendLost means that an established backend connection ended.
	ReasonBackendLost Reason = "backend_lost"
	// ReasonBackendProtocol means that the backend sent an invalid message or did not select the subprotocol.
	ReasonBackendProtocol Reason = "backend_protocol"
	// ReasonBackendBlocked means that the node's egress rules forbid the backend's address.
	ReasonBackendBlocked Reason = "backend_blocked"
	// ReasonOwnerLost means that the connection to the cluster node that holds the transcript ended.
	ReasonOwnerLost Reason = "owner_lost"
)

// Close codes that a node sends.
const (
	CloseNormal        = 1000 // the session is over
	CloseReplayGap     = 1008 // follows the error replay_gap
	CloseTooBig        = 1009 // the client's message exceeded the size limit
	CloseRestart       = 1012 // the node is shutting down; reconnect
	CloseTryAgainLater = 1013 // reconnect; the close reason is a JSON object with reason and stream_id
)

// EndsSession reports whether a close code from a backend or a client is passed on to the other side: 1000 and 4000 to 4999.
func EndsSession(code int) bool { return code == CloseNormal || code >= 4000 && code <= 4999 }
