// Package protocol defines aqueduct.v1, the WebSocket subprotocol that clients, nodes and backends speak: the envelope,
// its vocabulary and the cursor. It does no I/O. docs/reference/websocket-protocol.md describes the exchange.
//
// # Unrecorded sockets
//
// With on_store_failure=relay, a socket continues while the store fails, if the node allows that:
//
//	> {"type":"command","message_id":"c1","payload":"hello"}
//	< {"type":"status","state":"unrecorded","stream_id":"301234567890-0"}
//	> {"type":"relay","message_id":"c1","payload":"hello"}
//	< {"type":"command_relayed","message_id":"c1"}
//	< {"type":"event","message_id":"1","stream_id":"301234567890-2","payload":"hi","generation":1}
//
// The client must keep to these rules:
//
//   - From the status unrecorded on, use the type relay in place of command. The node drops every command, including
//     those that it has not confirmed yet.
//   - Send the unconfirmed commands again as relay, as with c1 above. Leave out any that you have also sent on an
//     earlier socket, because those may have run.
//   - Never send a relay twice, because the node cannot recognize the duplicate.
//   - Take the stream_id of that status as your cursor, although its epoch is lower than before. Resume from it with
//     on_store_failure=relay, or you get a replay gap.
//   - A socket that opens unrecorded gets no replaying and no replay_complete.
//   - When recording continues, a resending backend sends the unrecorded events again, after the loss marker. Drop
//     those whose message_id you have seen.
//
// # Commands
//
// A front door may accept the socket itself, send statuses of its own, and discard commands until a node has room. A
// node's first message is a heartbeat, or without those the status replaying or unrecorded. If another status comes
// first, a client must send nothing until one of these arrives, and then resend every unconfirmed command.
//
// While an earlier socket of the session may be connected, the node confirms a new socket's commands only once that
// socket has its own backend connection, because the earlier one's client may be gone. If the new socket ends first, or
// has waited for about a minute, any connection of the session takes them.
//
// After a change of credentials, waiting commands go to the new connection, unless the backend never accepted the
// credentials that they were sent with. The node then drops them, and reports maybe_executed, or a loss marker for a
// raw backend. To make that rare, it confirms a new session's commands only after the backend's first response, or
// after 2 s.
//
// The node repeats maybe_executed on later sockets, until the client's pong to a later ping shows that it has arrived.
// If the session has several sockets, the response can still come afterwards, over the backend connection of another.
//
// # Inboxes
//
// An inbox gets the status connected after its replay, and the error invalid_message for a command. At /websocket, a
// session that has had a backend is an inbox only for its credentials, and others get 403. At a site, the node closes
// an inbox's socket with 1012 every five minutes, so that the next handshake checks the login again. The login page is
// behind the route, so not even an inbox opens while the route is paused.
//
// # Live jobs
//
// The final event follows the last text. It waits for 2 s at most if the job's node sends no more, and not at all on a
// socket that is closing. A response of known length up to 64 KiB, or with an error status, arrives at its end. A byte
// that is not UTF-8 arrives as "?". After a cancel, the node reads the socket's next message once the job is cancelled,
// or after 10 s. If a transcript expires or is lost while a job waits, the job is live again from its next attempt on.
//
// # At a site
//
// At the port of a route with replay, an upgrade that offers aqueduct.v1 is a session with a raw backend, at any path.
// The handshake's parameters have the prefix aqueduct_. The node removes them, and leaves the rest of the query as it
// is.
//
//	GET /chat?room=1&aqueduct_session_id=chat-42&aqueduct_after=1798229162439-3
//	Sec-WebSocket-Protocol: aqueduct.v1, graphql-transport-ws
//
// aqueduct_on_store_failure=relay is always allowed, and there are more parameters:
//
//   - aqueduct_named: true makes the session a named one, even if its ID is a random UUID.
//   - aqueduct_on_loss: close ends the socket when its backend connection ends, as a direct socket would.
//   - aqueduct_commands: true also delivers the session's commands, with their stream_id, so that a page can show what
//     other tabs have sent.
//   - aqueduct_confirm: true, on a socket without a cursor, promises that the client will send {"type":"opened"}. Until
//     then, the node closes the backend connection if the socket ends, so an aborted handshake leaves nothing open.
//   - aqueduct_client_key: A secret of this browser. On a site without a login, only a client with the same value can
//     open the session.
//
// A session is named if its ID is anything but a random UUID. Tabs can share it, so one client's close frame does not
// end it. If the backend has closed a named session, a socket without a cursor opens it again.
//
// With aqueduct_on_loss=close, the client gets the loss marker of its backend connection, and then the close code 4502.
// If it resumes with a cursor, the node never opens a new backend connection for it. Commands that were waiting for the
// old connection do not go to a new one. Such a socket may also go on sending commands after server_draining.
//
// # Leaving a page
//
// The node normally keeps a backend connection open for a client that may return. A page that will not return sends
// {"type":"leaving"}. When its socket then ends, the node closes the backend connection with 1001, unless the session
// is named. The message's message_id can say which browser event has caused it:
//
//   - beforeunload: The page may yet stay, because a download fires this event too. The node closes the backend
//     connection only if the socket ends with the close code 1001.
//   - pagehide: The node ends the socket itself after 3 s, because a browser may keep it open in its back/forward
//     cache.
//
// # Rejections at a site
//
//   - The backend responds with anything but an upgrade: The backend's status, with the reason backend_refused.
//   - The backend accepts, and then closes the connection while the node checks access to a named session: 403 with the
//     reason backend_closed, the close code in code, and the close reason in error.
//   - The cursor belongs to another user's session: A replay gap.
//   - The route has login_path, and a client that is not logged in opens a named session: 403.
//   - The page at login_path fails: 503.
//
// The second case has an exception. A socket without a cursor that has both aqueduct_on_store_failure=relay and
// aqueduct_on_loss=close opens, and gets what the backend sent before it closed. It gets no history, and nothing is
// recorded.
//
// A browser hides a handshake's status. With aqueduct_on_gap=message, the node therefore accepts the upgrade, and sends
// the rejection as an error message. The node's own rejections have the reason handshake_rejected, and the status in
// code. Only its 401, and its 429 for a port with too many connections, remain HTTP responses. After a 408, 429 or 5xx,
// the socket closes with 1013, and the client should try again. After any other status, it should not.
//
// If its reconnects keep failing, a page can send a GET with the parameter aqueduct_probe to the socket's URL. The node
// responds itself, with 204 and the header X-Aquifer-Replay. Any other response comes from something in front of the
// node, such as a proxy that rejects an expired login.
//
// # The exact bytes of a message
//
// Parsing and encoding a JSON payload again can change it. To keep it byte for byte, cut its text out of the node's
// message: payload is the last field, or is followed only by generation.
package protocol
