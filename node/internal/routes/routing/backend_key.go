package routing

import (
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/aquifer-fleet/aquifer/internal/provider/catalog"
	"github.com/aquifer-fleet/aquifer/node/job"
)

const bearerPlace = authorization + " Bearer"

// Authorize returns the absolute URL and a copy of the headers of a request with the backend's API key, if it has one. The key takes
// the places in KeyPlacesHeader, which Authorize removes.
func (b *Backend) Authorize(target string, headers []job.Header) (string, []job.Header) {
	places := noPlace
	if i := slices.IndexFunc(headers, IsKeyPlaces); i >= 0 {
		places = headers[i].Value
	}
	headers = slices.DeleteFunc(slices.Clone(headers), IsKeyPlaces)
	key := string(b.APIKey)
	switch named := http.CanonicalHeaderKey(b.APIKeyHeader); {
	case key == "":
		return target, headers
	case named == authorization && !strings.Contains(key, " "): // else the key has its own scheme
		places = bearerPlace
	case named != "":
		places = named
	case places == noPlace, places == subprotocolsHeader && !hasHeader(headers, "Sec-Websocket-Key"): // a probe is no handshake
		places = defaultPlace(target, headers)
	}
	for place := range strings.SplitSeq(places, ",") {
		switch name, scheme, hasScheme := strings.Cut(place, " "); {
		case strings.HasPrefix(name, "?"):
			target = withParameter(target, name[1:]+"="+url.QueryEscape(key))
		case name == subprotocolsHeader:
			headers = withSubprotocol(headers, keySubprotocol+key)
		case hasScheme:
			headers = withHeader(headers, name, scheme+" "+key)
		default:
			headers = withHeader(headers, name, key)
		}
	}
	return target, headers
}

// defaultPlace returns where the API that a request addresses takes its API key.
func defaultPlace(target string, headers []job.Header) string {
	in := func(part string) bool { return strings.Contains(target, part) }
	switch {
	case hasHeader(headers, "Anthropic-Version"), in(".anthropic.com/"):
		return catalog.AnthropicHeader
	case in("api-version="), in(".azure.com/openai/"):
		return catalog.AzureHeader
	case in("/openai/"): // Google's OpenAI-compatible API
	case in(".googleapis.com/"), in("/v1beta/"), hasHeader(headers, "X-Goog-Api-Client"):
		return catalog.GoogleHeader
	}
	return bearerPlace
}

func hasHeader(headers []job.Header, name string) bool {
	return slices.ContainsFunc(headers, func(h job.Header) bool { return h.Name == name })
}

func withParameter(target, parameter string) string {
	if strings.Contains(target, "?") {
		return target + "&" + parameter
	}
	return target + "?" + parameter
}

func withHeader(headers []job.Header, name, value string) []job.Header {
	headers = slices.DeleteFunc(headers, func(h job.Header) bool { return h.Name == name })
	return append(headers, job.Header{Name: name, Value: value})
}

func withSubprotocol(headers []job.Header, name string) []job.Header {
	i := slices.IndexFunc(headers, func(h job.Header) bool { return h.Name == subprotocolsHeader })
	if i < 0 {
		return append(headers, job.Header{Name: subprotocolsHeader, Value: name})
	}
	headers[i].Value += ", " + name
	return headers
}
