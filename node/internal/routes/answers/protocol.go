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
