// Package answers keeps the responses to a page's requests, so that the page can resume one after its connection has failed.
//
// The script at /.aquifer/replay.js marks a request with an ID. The node that sends the request to the backend then separates it from the
// client's connection: a cancellation ends it, but a hang-up only starts a timer. An answer needs no job and no transcript, and ends with
// its node. docs/reference/answer-protocol.md describes what the script sends.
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
package answers

import (
	"crypto/sha256"
	"encoding/hex"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/aquifer-fleet/aquifer/internal/sitesession"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/relay"
	"github.com/aquifer-fleet/aquifer/node/internal/web/forwarded"
)

const (
	// PortPrefix precedes an ID in the paths at a route's port.
	PortPrefix = "/.aquifer/streams/"
	// PeerPrefix replaces PortPrefix between nodes.
	PeerPrefix = "/internal/streams/"

	// IDHeader echoes the ID in a response. In a request, only a port sets it, to the ID and the visitor.
	IDHeader = "X-Aqueduct-Stream"
	// OrdinaryHeader is set by a port if nothing shows that a marked POST is a chat. The mark then does not change which node serves it.
	OrdinaryHeader = IDHeader + "-Ordinary"
	// HolderHeader marks a chat that a member has forwarded by its ID, and that the receiver may refer to the owner.
	HolderHeader = IDHeader + "-Holder"
	// SecretHeader authorizes a resume or a cancellation.
	SecretHeader = IDHeader + "-Secret"
	// NodeHeader marks a response that is kept, and has the tag of the node that keeps it.
	NodeHeader = IDHeader + "-Node"
	// PendingHeader has the tag of the node that has a request whose response has not begun. Such a request may still move.
	PendingHeader = IDHeader + "-Pending"
	// WaitingHeader marks such a request while a lost connection would end it, because it is queued or still uploading.
	WaitingHeader = IDHeader + "-Waiting"
	// RepeatHeader marks the rejection of a GET that is already running.
	RepeatHeader = IDHeader + "-Repeat"
	// FiniteHeader marks a resumed response that is no standing stream, so that a stopping node relays it to its end.
	FiniteHeader = IDHeader + "-Finite"
	// PaddingHeader has the number of bytes before a resumed body. Firefox shows no response before its first byte.
	PaddingHeader = IDHeader + "-Padding"
	// originalHeader has the status and the headers that a resumed response replaces.
	originalHeader = IDHeader + "-Original"

	markPrefix = sitesession.ParamPrefix + "stream="
	hashDigits = 32
	tagDigits  = 12
)

// Hash returns the hash of a secret. An ID is that of the answer's first secret.
func Hash(secret string) string {
	sum := sha256.Sum256([]byte(secret))
	return hex.EncodeToString(sum[:hashDigits/2])
}

// IsHash reports whether text has the form of a result of Hash.
func IsHash(text string) bool {
	return len(text) == hashDigits && strings.Trim(text, "0123456789abcdef") == ""
}

// CutMark removes the ID from the query of a URL and returns it, or returns "" if there is none. An "&" after the ID marks an ordinary
// request.
func CutMark(u *url.URL) (id string, ordinary bool) {
	if !strings.Contains(u.RawQuery, markPrefix) {
		return "", false
	}
	pairs := strings.Split(u.RawQuery, "&")
	for i, pair := range slices.Backward(pairs) {
		if id, found := strings.CutPrefix(pair, markPrefix); found && IsHash(id) {
			end := i + 1
			if ordinary = end < len(pairs) && pairs[end] == ""; ordinary {
				end++
			}
			u.RawQuery = strings.Join(slices.Delete(pairs, i, end), "&")
			return id, ordinary
		}
	}
	return "", false
}

// MarkOf returns the ID and the visitor of a request that a port has marked, here or at a peer.
func MarkOf(h http.Header) (id, visitor string, marked bool) {
	if values := h[IDHeader]; len(values) == 1 && forwarded.In(h) {
		return strings.Cut(values[0], " ")
	}
	return "", "", false
}

// IsChat reports whether a cluster must place a request by its mark, so that a browser's repeat at any member finds it.
func IsChat(h http.Header) bool {
	_, _, marked := MarkOf(h)
	return marked && h[OrdinaryHeader] == nil
}

// MarkRedirect passes the ID of r on to a redirect that repeats r at another path of its site. It leaves a new query alone, which might
// be signed. header is that of the response to r.
func MarkRedirect(header http.Header, r *http.Request, resp *relay.Response) {
	u, err := url.Parse(resp.Header.Get("Location"))
	if !repeatsRequest(resp.Status) || err != nil || u.Path == "" || u.RawQuery != r.URL.RawQuery {
		return
	}
	if slices.Contains([]string{"", forwarded.ClientIn(r.Header).Host, r.Header.Get("X-Forwarded-Host")}, u.Host) {
		id, _, _ := MarkOf(r.Header)
		if u.RawQuery != "" {
			u.RawQuery += "&"
		}
		u.RawQuery += markPrefix + id
		if r.Header[OrdinaryHeader] != nil {
			u.RawQuery += "&"
		}
		header.Set("Location", u.String())
	}
}

func repeatsRequest(status int) bool {
	return status == http.StatusTemporaryRedirect || status == http.StatusPermanentRedirect
}
