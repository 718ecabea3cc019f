package auth

import (
	"cmp"
	"encoding/base64"
	"net/http"
	"slices"
	"strings"

	"github.com/aquifer-fleet/aquifer/internal/provider/catalog"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
)

// The headers that can carry a token, in canonical form.
const (
	tokenHeader        = protocol.HeaderToken
	tokenAlias         = "X-Aquifer-Token" //nolint:gosec // a header name
	authorization      = "Authorization"
	subprotocolsHeader = "Sec-Websocket-Protocol"
)

// tokenOf returns the token of a request, or "". The node's own header takes precedence, so that a gateway in front of the node
// can use Authorization for itself.
func tokenOf(h http.Header, backendAuth bool) string {
	token := cmp.Or(h.Get(tokenHeader), h.Get(tokenAlias), subprotocolToken(h))
	if token != "" || backendAuth {
		return token
	}
	return bearer(h.Get(authorization))
}

// bearer returns the token in the value of an Authorization header, or "" for another scheme.
func bearer(value string) string {
	scheme, token, _ := strings.Cut(value, " ")
	if !strings.EqualFold(scheme, "Bearer") {
		return ""
	}
	return strings.TrimSpace(token)
}

// tokenAsAPIKey returns the valid token that an SDK has sent as its API key, or "".
func (g *Guard) tokenAsAPIKey(h http.Header) string {
	for _, name := range catalog.APIKeyHeaders() {
		if token := apiKeyIn(name, h.Get(name)); g.isToken(token) {
			return token
		}
	}
	return ""
}

// apiKeyIn returns the API key in the value of one of catalog.APIKeyHeaders.
func apiKeyIn(name, value string) string {
	if name == authorization {
		return bearer(value)
	}
	return value
}

// subprotocols returns the WebSocket subprotocols that a request offers.
func subprotocols(h http.Header) []string {
	var offered []string
	for _, value := range h[subprotocolsHeader] {
		for name := range strings.SplitSeq(value, ",") {
			offered = append(offered, strings.TrimSpace(name))
		}
	}
	return offered
}

func carriesToken(subprotocol string) bool {
	return strings.HasPrefix(subprotocol, protocol.TokenSubprotocolPrefix)
}

// subprotocolToken returns the token that a browser offers as a WebSocket subprotocol, or "".
func subprotocolToken(h http.Header) string {
	for _, name := range subprotocols(h) {
		if encoded, ok := strings.CutPrefix(name, protocol.TokenSubprotocolPrefix); ok {
			if token, err := base64.RawURLEncoding.DecodeString(encoded); err == nil {
				return string(token)
			}
		}
	}
	return ""
}

// withoutToken returns r, or a copy of r without the headers that carry a token. A backend's API key stays, unless the client
// has put one of the node's tokens there.
func (g *Guard) withoutToken(r *http.Request, backendAuth bool) *http.Request {
	dropped := make([]string, 0, 8) // stays on the stack
	for _, name := range catalog.APIKeyHeaders() {
		isToken := func(value string) bool {
			return name == authorization && !backendAuth || g.isToken(apiKeyIn(name, value))
		}
		if slices.ContainsFunc(r.Header[name], isToken) {
			dropped = append(dropped, name)
		}
	}
	offered := subprotocols(r.Header)
	dropSubprotocol := slices.ContainsFunc(offered, carriesToken)
	if len(dropped) == 0 && !dropSubprotocol && r.Header[tokenHeader] == nil && r.Header[tokenAlias] == nil {
		return r
	}
	r = r.WithContext(r.Context()) // a handler must not modify the server's request
	r.Header = r.Header.Clone()
	delete(r.Header, tokenHeader)
	delete(r.Header, tokenAlias)
	for _, name := range dropped {
		delete(r.Header, name)
	}
	if dropSubprotocol {
		delete(r.Header, subprotocolsHeader)
		if others := slices.DeleteFunc(offered, carriesToken); len(others) > 0 {
			r.Header.Set(subprotocolsHeader, strings.Join(others, ", "))
		}
	}
	return r
}

// selectTokenSubprotocol selects the token's subprotocol in the response if the request offers no other. The backend is offered
// none, and a browser that has offered one fails a handshake that selects none.
func selectTokenSubprotocol(response, request http.Header) {
	if offered := subprotocols(request); len(offered) == 1 && carriesToken(offered[0]) {
		response[subprotocolsHeader] = offered
	}
}

func (g *Guard) isToken(text string) bool {
	_, known := g.roleOf(text)
	return known
}
