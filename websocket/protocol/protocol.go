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
	// ParamOnStoreFailure set to OnStoreFailureRelay accepts StateUnrecorded.
	ParamOnStoreFailure = "on_store_failure"
	OnStoreFailureRelay = "relay"
	// ParamHeartbeat set to "true" asks for messages of TypeHeartbeat.
	ParamHeartbeat = "heartbeat"
	// ParamLast is the number of the newest messages that the replay has at most.
	ParamLast = "last"
	// ParamFrom is like ParamAfter, but a cursor that the transcript does not cover replays all that is retained.
	ParamFrom = "from"
	// ParamUntil is the cursor of the last message to replay. The socket then closes, and connects to no backend.
	ParamUntil = "until"
	// ParamBackend set to BackendNone makes the session an inbox, which only servers and jobs write to.
	ParamBackend = "backend"
	BackendNone  = "none"
	// ParamLive set to "true" asks for messages of TypeJob, and allows TypeCancel.
	ParamLive = "live"
)

// Headers of the handshakes.
const (
	// HeaderUpstreamURL names the backend in the client's request.
	HeaderUpstreamURL = "X-Aqueduct-Upstream-URL"
	// HeaderUpstreamProtocol is what the backend speaks, in the client's request: Subprotocol or UpstreamRaw.
	HeaderUpstreamProtocol = "X-Aqueduct-Upstream-Protocol"
	// HeaderLastMessageID is the message_id of the last recorded ack or event, in the node's request to the backend. "%" and
	// bytes other than visible ASCII are percent-encoded.
	HeaderLastMessageID = "X-Aqueduct-Last-Message-ID"
	// HeaderResume is "true" in the response of a backend that sends everything after HeaderLastMessageID, and "false" if it
	// cannot this time. With either value the node drops messages whose type and message_id it has recorded.
	HeaderResume = "X-Aqueduct-Resume"
	// HeaderSessionID names the session in the node's request to the backend.
	HeaderSessionID = "X-Aqueduct-Session-ID"
	// HeaderMaxConnections and HeaderConnectRPS advertise capacity in the backend's response.
	HeaderMaxConnections = "X-Aqueduct-WS-Max-Connections"
	HeaderConnectRPS     = "X-Aqueduct-WS-Connect-Rps"
)

// UpstreamRaw is the HeaderUpstreamProtocol of a backend that does not speak Subprotocol. See RawPayload.
const UpstreamRaw = "raw"

// The message_id of an event that a server has appended, or that has a job's outcome, starts with one of these. Such an
// event has no generation.
const (
	PrefixAppend = "append:"
	PrefixJob    = "job:"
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
	// TypeLoss is a recorded marker: backend messages may be missing at this position. It has a stream_id and a reason. With a
	// raw backend it also means that the connection and its state are gone.
	TypeLoss Type = "loss"
	// TypeRelay replaces TypeCommand after StateUnrecorded, and must never be resent. TypeCommandRelayed confirms it.
	TypeRelay          Type = "relay"
	TypeCommandRelayed Type = "command_relayed"
	// TypeHeartbeat is the node's first message after ParamHeartbeat, and is repeated every 5 s. It is not recorded.
	TypeHeartbeat Type = "heartbeat"
	// TypeJob has news of a job that is live in the session: see JobUpdate. It is not recorded.
	TypeJob Type = "job"
	// TypeCancel is a client's request to cancel the live job with job_id, and the groups that it waits for.
	TypeCancel Type = "cancel"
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
	// StateUnrecorded means that the socket records nothing more. Its stream_id becomes the client's cursor.
	StateUnrecorded State = "unrecorded"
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
	// ReasonBackendRefused means that the backend responded to the handshake with the status in code, 401 or 403.
	ReasonBackendRefused Reason = "backend_refused"
	// ReasonNotLive means that the job_id of a cancel message is not that of a live job of the session.
	ReasonNotLive Reason = "not_live"
	// ReasonCancelFailed means that the job with job_id may go on. The client may send its cancel message again.
	ReasonCancelFailed Reason = "cancel_failed"
)

// Reasons of a loss marker, besides ReasonBackendLost, ReasonBackendProtocol and ReasonDraining.
const (
	// ReasonRecordingInterrupted means that a backend connection has no recorded end: its node crashed or the store failed.
	ReasonRecordingInterrupted Reason = "recording_interrupted"
	// ReasonTranscriptLost means that the store lost entries that it had acknowledged.
	ReasonTranscriptLost Reason = "transcript_lost"
	// ReasonBackendClosed means that a raw backend closed the connection with the code and the reason in code and error.
	ReasonBackendClosed Reason = "backend_closed"
	// ReasonClientClosed means that a client closed the previous connection to a raw backend.
	ReasonClientClosed Reason = "client_closed"
	// ReasonGraceExpired means that no client returned to a raw backend's connection in time.
	ReasonGraceExpired Reason = "grace_expired"
	// ReasonHoldLimit means that the node already held its maximum of connections without a client.
	ReasonHoldLimit Reason = "hold_limit"
	// ReasonReplaced means that the backend has accepted a socket of the session with other credentials.
	ReasonReplaced Reason = "replaced"
)

// Close codes that a node sends.
const (
	CloseNormal        = 1000 // the session is over
	CloseReplayGap     = 1008 // follows the error replay_gap
	CloseTooBig        = 1009 // the client's message exceeded the size limit
	CloseRestart       = 1012 // the node is shutting down; reconnect
	CloseTryAgainLater = 1013 // reconnect; the close reason is a JSON object with reason and stream_id
	// CloseRefusedBase plus the backend's HTTP status, so 4401 or 4403, follows the error backend_refused.
	CloseRefusedBase = 4000
	// CloseReplaced means that a socket with other credentials has taken over the session. Do not reconnect at once.
	CloseReplaced = 4409
)

// EndsSession reports whether a close code from a backend or a client is passed on to the other side: 1000 and 4000 to 4999.
func EndsSession(code int) bool { return code == CloseNormal || code >= 4000 && code <= 4999 }
