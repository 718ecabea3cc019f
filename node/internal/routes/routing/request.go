package routing

import (
	"cmp"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"net/http"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/aquifer-fleet/aquifer/internal/network/httpcopy"
	"github.com/aquifer-fleet/aquifer/internal/provider/catalog"
	"github.com/aquifer-fleet/aquifer/internal/wire/sigv4"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/models/isolation/mark"
	"github.com/aquifer-fleet/aquifer/node/internal/web/forwarded"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// anonymous is the user of a request that has neither a user ID nor an API key.
const anonymous = "anonymous"

// ResentHeader marks a request that a client's transport sends again after a lost connection, to join the job of the first.
const ResentHeader = "X-Aqueduct-Resent"

// NewRequest returns the job for a client's request to a route. The caller sets the body. The error is a fault.
func NewRequest(r *http.Request, route *Route, url string) (*job.Request, error) {
	q := &job.Request{
		Route: route.Name, Method: r.Method, URL: url, PoolID: route.Pool, UserID: UserOf(r.Header), KeyName: r.Header.Get("Idempotency-Key"),
		MaxRetries: job.DefaultMaxRetries, DefaultRetries: true, TimeoutMS: job.UnsetTimeout,
	}
	if q.UserID == anonymous && forwarded.In(r.Header) {
		q.UserID = route.Proxies.Visitor(r)
	}
	webSocket := httpcopy.IsWebSocket(r.Header)
	switch {
	case r.Method == http.MethodConnect:
		return nil, fault.New(fault.Invalid, "a route does not support the method CONNECT")
	case r.Method == http.MethodTrace && route.HasKeys:
		return nil, fault.New(fault.Invalid, "a route with API keys does not support the method TRACE, which returns the request")
	case webSocket && !canUpgrade(r):
		return nil, fault.New(fault.Invalid, "a WebSocket handshake must be a GET over HTTP/1.1 without a body, got %.16s over %s", r.Method, r.Proto)
	case !utf8.ValidString(url) || !utf8.ValidString(q.UserID) || !utf8.ValidString(q.KeyName):
		return nil, fault.New(fault.Invalid, "the query, X-Aqueduct-User-ID and Idempotency-Key must be UTF-8")
	}
	var err error
	priority := cmp.Or(r.Header.Get("X-Aqueduct-Priority"), r.Header.Get("X-Aquifer-Priority"))
	if q.Priority, err = job.ParsePriority("X-Aqueduct-Priority", priority); err != nil {
		return nil, err
	}
	_, async := cutRespondAsync(r.Header["Prefer"])
	if webSocket { // a socket belongs to one connection of one client
		q.KeyName, async = "", false
	}
	if q.OrderKey, err = orderKeyOf(r.Header, async); err != nil {
		return nil, err
	}
	q.Headers = route.jobHeaders(r.Header, async)
	q.Relayed = !async
	q.Attached = q.Relayed && q.KeyName == ""
	if q.KeyName == "" {
		q.KeyName = rand.Text()
	}
	return q, nil
}

func canUpgrade(r *http.Request) bool {
	return r.Method == http.MethodGet && r.Proto == "HTTP/1.1" && r.ContentLength == 0
}

// orderKeyOf returns the order key in a request's headers, or "". The error is a fault.
func orderKeyOf(h http.Header, async bool) (string, error) {
	const name = "X-Aqueduct-Order-Key"
	values := slices.Concat(h[name], h["X-Aquifer-Order-Key"])
	key := cmp.Or(values...)
	if key != "" && !async {
		return "", fault.New(fault.Invalid, "%s needs Prefer: respond-async, because a call whose client waits can lose its place", name)
	}
	return key, job.CheckOrderKey(name, key)
}

// Attach makes a request an ordinary call that ends with its client, whatever its Idempotency-Key.
func Attach(q *job.Request) { q.KeyName, q.Relayed, q.Attached = rand.Text(), true, true }

// IsNodeHeader reports whether a request header, in canonical form, is addressed to the node.
func IsNodeHeader(name string) bool {
	return strings.HasPrefix(name, "X-Aqueduct-") || strings.HasPrefix(name, "X-Aquifer-")
}

// jobHeaders returns those of a client's headers that its job keeps, sorted by name.
func (route *Route) jobHeaders(h http.Header, async bool) []job.Header {
	headers := make([]job.Header, 0, len(h))
	for name, values := range httpcopy.EndToEnd(h) {
		switch {
		case name == KeyPlacesHeader && route.HasKeys, name == forwarded.Header:
		case name == mark.Header && (route.Isolates() || route.IsolatesByDefault()):
		case IsNodeHeader(name):
			continue
		case async && name == "Accept-Encoding": // the result is read as JSON text from GET /jobs/{id}
			continue
		case async && name == "Prefer":
			values, _ = cutRespondAsync(values)
		}
		for _, value := range values {
			headers = append(headers, job.Header{Name: name, Value: value})
		}
	}
	slices.SortStableFunc(headers, func(a, b job.Header) int { return strings.Compare(a.Name, b.Name) })
	return headers
}

// APIKey returns the API key in a request's headers, or "".
func APIKey(h http.Header) (key string) {
	for _, name := range catalog.APIKeyHeaders() {
		if key = h.Get(name); key != "" {
			break
		}
	}
	return key
}

// UserOf returns the user that a request names. Without one, the user is a hash of the API key, so that the key is never shown.
func UserOf(h http.Header) string {
	if user := cmp.Or(h.Get("X-Aqueduct-User-Id"), h.Get("X-Aquifer-User-Id")); user != "" {
		return user
	}
	return UserOfKey(APIKey(h))
}

// UserOfKey returns the user of a request that names none, given the value of the header with its API key.
func UserOfKey(value string) string {
	key := sigv4.Identity(value)
	if key == "" {
		return anonymous
	}
	sum := sha256.Sum256(append(make([]byte, 0, 256), key...)) // both buffers stay on the stack
	return string(hex.AppendEncode(append(make([]byte, 0, 64), "key-"...), sum[:16]))
}

// cutRespondAsync returns the preferences (RFC 7240) other than respond-async, and reports whether respond-async was present.
func cutRespondAsync(lines []string) (others []string, found bool) {
	for _, line := range lines {
		list := slices.DeleteFunc(strings.Split(line, ","), func(preference string) bool {
			name, _, _ := strings.Cut(preference, ";")
			async := strings.EqualFold(strings.TrimSpace(name), "respond-async")
			found = found || async
			return async
		})
		if len(list) > 0 {
			others = append(others, strings.TrimSpace(strings.Join(list, ",")))
		}
	}
	return others, found
}
