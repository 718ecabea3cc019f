// Package answers keeps the responses to a page's requests, so that the page can resume one after its connection has failed.
//
// The script at /.aquifer/replay.js marks a request with an ID. The node that sends the request to the backend then separates it from the
// client's connection: a cancellation ends it, but a hang-up only starts a timer. An answer needs no job and no transcript, and ends with
// its node.
//
// # What is kept
//
// A response is kept if it is a stream, if it took over 2 s, or if its connection has failed. An answer may have 32
// MiB. An uncompressed stream of events may be longer, and its last 16 MiB are then kept. Of an EventSource, the last
// five to ten minutes are kept. On a full disk, an answer above 64 KiB is not kept.
//
// All answers may take half of AQUIFER_SPOOL_MAX_BYTES, or 64 MiB if that is more. Their number is limited to one for
// each 256 KiB of the node's memory limit. One visitor gets a quarter of both.
//
// At shutdown, a cluster's member waits a minute for a page that is away, and a lone node 5 s. An EventSource ends
// when the node closes its WebSockets.
//
// # What the script marks
//
// On the paths that it covers, the script marks each POST, each EventSource, and each GET that accepts events or JSON
// lines. It leaves out a request that begins offline, unless it has a replayName. It also leaves out one to a URL from
// which the page has fetched a cacheable response, because a POST must remove that copy from the browser's cache. A
// marked POST does not remove a copy that an earlier page has left.
//
// A tag without data-paths also covers the requests that save a form. The script cannot tell those from a chat's,
// unless the chat asks for a stream in Accept or has a replayName. It treats every other POST more cautiously:
//
//   - After one second without a response, the script asks whether the backend has the whole request. If a node
//     confirms that, the request survives a lost network like any chat. Otherwise the page gets its network error
//     within 15 s of the connection's failure, and the script cancels the request when the network returns.
//   - Chromium repeats a request by itself if its connection breaks before the response begins. A cluster recognizes a
//     chat's repeat at any member. A repeat of these other requests runs twice if it reaches another member, as it
//     would without the node.
//
// # Lost connections
//
// The script opens another connection after 10 s of silence. Over HTTP/2, the browser must first give up the dead one,
// which takes about 20 s in Chromium and a minute in Firefox. Over HTTP/1.1, a browser has six connections to a site,
// so a resume or a cancellation waits for a free one, and tries each dead one for 5 s.
//
// If the node that has the answer dies, the page gets its error within about 30 s, or after five minutes if not even
// the front door responds.
//
// # Requests that are not resumed
//
// The script does not mark a request with keepalive, a streamed body or a signature, or a Request object with a file or
// a multipart form. It recognizes a signature by a name such as sig or X-Amz-Signature. A service worker that queues
// failed saves sees their URLs with the mark. A front door may compress an answer, but must not otherwise change its
// bytes. If it requires a login at /.aquifer/, it can rely only on cookies and Authorization.
//
// A page that follows a link gets the whole answer after Back within 30 s. window.stop(), a browser that quits, and a
// closed tab with a replayName look like a lost network, so the backend works on for up to five minutes.
//
// In a cluster, the answers spread evenly over the members. They all run at the route's owner while the route has a
// limit, or if the backend is at localhost or a Unix socket.
//
// # The protocol
//
// A secret is random text, and its hash is the first 32 hexadecimal digits of its SHA-256. An answer's ID is the hash
// of its first secret.
//
// The paths below also work after a folder, as in /app/.aquifer/streams/ID.
//
// # Marking a request
//
// Append aqueduct_stream=ID to the query of a GET or a POST. A header would cause a CORS preflight after a redirect.
//
// In a cluster, a hash of the ID chooses the member that gets a marked request, so that a repeat at any member finds
// it. If the route needs its owner, that member refers the request there, and does the same with a repeat. A repeat can
// run twice if a member has joined or left in between.
//
// An & directly after the ID turns that off: the request is then served where it would be without the mark. The script
// adds it to a POST that may be no chat.
//
// The response has these headers:
//
//   - X-Aqueduct-Stream: The ID. Trust no response without it, here or below.
//   - X-Aqueduct-Stream-Node: The node keeps the response. Send this value as node from then on.
//   - X-Aqueduct-Stream-Repeat: With 409: the browser has repeated a GET. Resume the first.
//
// A POST with the same ID, URL, body, credentials and address gets the first one's response, if its body has at most 1
// MiB. Any other request with a known ID runs on its own, and is not kept. A 307 or 308 to the same host and query
// keeps the ID.
//
// # Resume
//
// Send GET /.aquifer/streams/ID, with the secret in X-Aqueduct-Stream-Secret. It needs no token. A POST does the same,
// and stays out of a service worker's cache.
//
//   - next: The hash of the following secret. A secret works once, because Caddy logs all request headers. Use the
//     following one after a 200, 202, 403 or 409.
//   - offset: The number of decoded bytes that the client has. Without it, the response repeats Set-Cookie.
//   - node: Saves asking every node.
//   - pad: Starts the body with one byte that no offset counts, and adds X-Aqueduct-Stream-Padding: 1. Firefox shows no
//     response before its first byte.
//
// The response is one of these:
//
//   - 200: The response's headers, and its decoded body from the offset on. X-Aqueduct-Stream-Original has its status
//     and the replaced headers, as a query. A Content-Encoding that browsers ignore, such as none, stays. The node cuts
//     the earlier connections 2 s later.
//   - 202: The response has not begun. Ask again. X-Aqueduct-Stream-Pending names the node that has the request now,
//     which may still pass it on. X-Aqueduct-Stream-Waiting means that it is queued or still uploading, so a lost
//     connection would end it.
//   - 403: The secret is wrong or used. The response to an earlier try may have been lost.
//   - 404: No node has the answer. Its request may still be on its way.
//   - 409: Those bytes are not kept. A connection that is still open loses nothing.
//   - 410: The answer is gone, or broke off at the offset.
//   - 502, 503: A node that may have the answer cannot be reached.
//
// # Cancel
//
// Send POST /.aquifer/streams/ID/cancel, with node if you have it. X-Aqueduct-Stream-Secret may have both the current
// and the following secret, with a comma between them. After the 204, the backend sees a hang-up and the node deletes
// its copy, so send it after a complete answer too.
//
// With delay=SECONDS, up to 300, the node cancels only if no resume arrives in that time and the backend is then
// sending its response. This request spends its secret as a resume does, and so needs next. The script sends it when
// its page enters the browser's back/forward cache.
package answers
