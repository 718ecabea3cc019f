package routing

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/aquifer-fleet/aquifer/internal/provider/catalog"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// Credentials identifies the credentials of a request other than its API key: its cookies, and the headers and query parameters
// that the node redacts. It is a sorted, comma-separated list with a hash of each.
type Credentials string

// balancerCookies are set by common load balancers and CDNs. They identify no caller, and may change between an SDK's tries.
var balancerCookies = []string{
	"AWSALB", "AWSALBCORS", "AWSALBTG", "AWSALBTGCORS", "ARRAffinity", "ARRAffinitySameSite", "GCLB", "__cf_bm", "__cflb", "_cfuvid",
}

// CredentialsOf returns the credentials in a job's headers. They are empty if the request was withheld and has lost its Call.
func CredentialsOf(q *job.Request) Credentials {
	if q.LostCredentials() {
		return removedIdentity(q).inHeaders
	}
	if q.Withheld == nil {
		return credentialsIn(q.Headers, "", apiKeyOf(q))
	}
	if q.Call != nil {
		return Credentials(q.Call.Credentials)
	}
	return ""
}

// Presented returns the credentials in a client's headers.
func Presented(h http.Header) Credentials {
	var headers []job.Header
	for name, values := range h {
		for _, value := range values {
			headers = append(headers, job.Header{Name: name, Value: value})
		}
	}
	return credentialsIn(headers, "", "")
}

// Include reports whether c has each of the wanted credentials.
func (c Credentials) Include(wanted Credentials) bool {
	have := strings.Split(string(c), ",")
	for hash := range strings.SplitSeq(string(wanted), ",") {
		if _, found := slices.BinarySearch(have, hash); !found && hash != "" {
			return false
		}
	}
	return true
}

// ErrOtherCaller is the fault for a repeat that fails SameCaller. It does not name the job, whose ID would lead to the response.
var ErrOtherCaller = fault.New(fault.Mismatch,
	"the idempotency key belongs to a different request, which has other credentials in its API key, cookies, or secret headers or parameters")

// SameCaller reports whether a request that repeats an idempotency key has the API key and the credentials of the first request.
//
// A repeat with an API key, in any header, may have further cookies, because an SDK's cookie jar can gain some between two tries.
func SameCaller(first, repeat *job.Request) bool {
	key := apiKeyHash(first)
	if key != apiKeyHash(repeat) || !withQuery(repeat).Include(withQuery(first)) {
		return false
	}
	withoutCookies := *repeat
	withoutCookies.Headers = slices.DeleteFunc(slices.Clone(repeat.Headers), isCookie)
	compared := withQuery(&withoutCookies)
	unidentified := key == "" && compared == ""
	if unidentified && !UsesBackendKeys(first) { // only the cookies identify the caller
		compared = withQuery(repeat)
	}
	return withQuery(first).Include(compared)
}

// withQuery returns the credentials in the headers and the URL of a request that is not withheld.
func withQuery(q *job.Request) Credentials {
	if q.LostCredentials() {
		return removedIdentity(q).all
	}
	_, query, _ := strings.Cut(q.URL, "?")
	return credentialsIn(q.Headers, query, apiKeyOf(q))
}

// credentialsIn returns the credentials in headers and a query string, other than the API key apiKey.
func credentialsIn(headers []job.Header, query, apiKey string) Credentials {
	var hashes []string
	add := func(kind, text string) {
		sum := sha256.Sum256([]byte(kind + "\x00" + text))
		hashes = append(hashes, hex.EncodeToString(sum[:16]))
	}
	for _, h := range headers {
		switch {
		case h.Value == apiKey || h.Value == "":
		case isCookie(h): // a client may reorder its cookies, and HTTP/2 may split them
			for cookie := range strings.SplitSeq(h.Value, ";") {
				cookie = strings.TrimSpace(cookie)
				if name, _, _ := strings.Cut(cookie, "="); cookie != "" && !slices.Contains(balancerCookies, name) {
					add("Cookie", cookie)
				}
			}
		case isCredential(h):
			add(http.CanonicalHeaderKey(h.Name), h.Value)
		}
	}
	for parameter := range strings.SplitSeq(query, "&") {
		if parameter != "" && job.RedactURL("?"+parameter) != "?"+parameter {
			decoded, _ := url.QueryUnescape(parameter) // empty if the parameter is malformed
			add("?", cmp.Or(decoded, parameter))
		}
	}
	slices.Sort(hashes)
	return Credentials(strings.Join(hashes, ","))
}

func isCookie(h job.Header) bool { return strings.EqualFold(h.Name, "Cookie") }

// isCredential reports whether the node redacts all or a part of a header, unless that header is a nonce.
func isCredential(h job.Header) bool {
	secretName := job.Secret(h.Name) && !isNonce(h.Name)
	return secretName || job.RedactURL(h.Value) != h.Value
}

// apiKeyOf is APIKey for a job's request.
func apiKeyOf(q *job.Request) (key string) {
	for _, name := range catalog.APIKeyHeaders() {
		if key, _ = q.Header(name); key != "" {
			break
		}
	}
	return key
}
