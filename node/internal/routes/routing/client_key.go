package routing

import (
	"cmp"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/aquifer-fleet/aquifer/internal/provider/catalog"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// KeyPlacesHeader marks a call that the node has allowed to use the API keys of its backends. It lists where the client had put its
// own API key. Only the token check sets it. It stays with the job, and reaches no backend.
//
// A place is the name of a header, followed by the scheme if that is Authorization, or a question mark and the name of a parameter.
const KeyPlacesHeader = "X-Aqueduct-Key-Places"

const (
	noPlace            = "none"
	authorization      = "Authorization"
	subprotocolsHeader = "Sec-Websocket-Protocol"
	// keySubprotocol starts the WebSocket subprotocol in which OpenAI's SDK sends the API key from a browser.
	keySubprotocol = "openai-insecure-api-key."
)

var (
	// keyParameters are the query parameters for an API key, of Google and of Azure.
	keyParameters = []string{"key", "api-key"}
	// The headers and subprotocols that select an account. A provider rejects them with the API key of another account.
	accountHeaders      = []string{"Openai-Organization", "Openai-Project", "Anthropic-Workspace-Id", "X-Goog-User-Project"}
	accountSubprotocols = []string{"openai-organization.", "openai-project."}
)

// SelectsAccount reports whether a header, in canonical form, selects an account besides the API key.
func SelectsAccount(name string) bool { return slices.Contains(accountHeaders, name) }

// UsesBackendKeys reports whether a request has KeyPlacesHeader.
func UsesBackendKeys(q *job.Request) bool { return slices.ContainsFunc(q.Headers, IsKeyPlaces) }

// IsKeyPlaces reports whether h is KeyPlacesHeader.
func IsKeyPlaces(h job.Header) bool { return h.Name == KeyPlacesHeader }

// ClientKeys holds what TakeClientKeys has removed from a request.
type ClientKeys struct {
	Keys   []string // without their schemes
	User   string   // the request's user, whose default depends on the API key
	places []string
}

// TakeClientKeys returns a copy of a request to a route with HasKeys, without the client's API keys and account, and with
// KeyPlacesHeader. isToken recognizes the node's tokens.
func (route *Route) TakeClientKeys(r *http.Request, isToken func(string) bool) (*http.Request, ClientKeys) {
	r = r.Clone(r.Context())
	taken := ClientKeys{User: UserOf(r.Header)}
	for _, name := range route.keyHeaders {
		taken.fromHeader(r.Header, name)
	}
	taken.fromSubprotocols(r.Header)
	taken.fromQuery(r.URL, isToken)
	for _, name := range accountHeaders {
		delete(r.Header, name)
	}
	if taken.User == anonymous && len(taken.Keys) > 0 {
		taken.User = UserOf(http.Header{authorization: taken.Keys}) // the API key was in another place
	}
	r.Header[KeyPlacesHeader] = []string{cmp.Or(strings.Join(taken.places, ","), noPlace)}
	return r, taken
}

// keyHeadersOf returns the headers that may carry a client's API key to a route with these backends, in canonical form.
func keyHeadersOf(backends []Backend) []string {
	keyHeaders := catalog.APIKeyHeaders()
	names := keyHeaders[:]
	for _, b := range backends {
		if name := http.CanonicalHeaderKey(b.APIKeyHeader); name != "" && !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return names
}

func (c *ClientKeys) add(place, key string) {
	if key != "" {
		c.Keys = append(c.Keys, key)
	}
	if !slices.Contains(c.places, place) {
		c.places = append(c.places, place)
	}
}

func (c *ClientKeys) fromHeader(h http.Header, name string) {
	if key := h.Get(name); key != "" && name == authorization {
		c.add(splitAuthorization(key))
	} else if key != "" {
		c.add(name, key)
	}
	delete(h, name)
}

// splitAuthorization returns the place and the API key in a value of Authorization. Some APIs have another scheme than Bearer, or none.
func splitAuthorization(value string) (place, key string) {
	scheme, key, hasScheme := strings.Cut(value, " ")
	switch strings.ToLower(scheme) {
	case "token", "key", "apikey", "api-key", "bot":
		return authorization + " " + scheme, strings.TrimSpace(key)
	case "bearer":
	default:
		if !hasScheme {
			return authorization, value
		}
	}
	return bearerPlace, strings.TrimSpace(key)
}

func (c *ClientKeys) fromSubprotocols(h http.Header) {
	var kept []string
	for name := range strings.SplitSeq(strings.Join(h[subprotocolsHeader], ","), ",") {
		name = strings.TrimSpace(name)
		switch key, isKey := strings.CutPrefix(name, keySubprotocol); {
		case isKey:
			c.add(subprotocolsHeader, key)
		case name != "" && !slices.ContainsFunc(accountSubprotocols, func(prefix string) bool { return strings.HasPrefix(name, prefix) }):
			kept = append(kept, name)
		}
	}
	delete(h, subprotocolsHeader)
	if kept != nil {
		h.Set(subprotocolsHeader, strings.Join(kept, ", "))
	}
}

// fromQuery keeps the order and the encoding of the other parameters. Beside an API key in a header, a parameter named key is taken
// only if it repeats that API key or is a token, because some APIs have another use for the name.
func (c *ClientKeys) fromQuery(u *url.URL, isToken func(string) bool) {
	if !strings.Contains(u.RawQuery, "key=") {
		return
	}
	inHeaders := c.Keys
	isAPIKey := func(value string) bool {
		return inHeaders == nil || slices.Contains(inHeaders, value) || isToken(value)
	}
	var kept []string
	for parameter := range strings.SplitSeq(u.RawQuery, "&") {
		name, escaped, _ := strings.Cut(parameter, "=")
		key, _ := url.PathUnescape(escaped) // SDKs do not escape the + of a token
		if slices.Contains(keyParameters, name) && isAPIKey(key) {
			c.add("?"+name, key)
		} else {
			kept = append(kept, parameter)
		}
	}
	u.RawQuery = strings.Join(kept, "&")
}
