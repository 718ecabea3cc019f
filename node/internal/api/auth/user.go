package auth

import (
	"fmt"
	"net/http"
	"net/url"
	"slices"

	"golang.org/x/net/http/httpguts"

	"github.com/aquifer-fleet/aquifer/internal/caller"
	"github.com/aquifer-fleet/aquifer/internal/sitesession"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/mux"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
)

// The headers that name the user of a call through a route, in canonical form.
const (
	userHeader = "X-Aqueduct-User-Id"
	userAlias  = "X-Aquifer-User-Id"
)

// confinedHeader marks the request of a user token for the nodes to which it is forwarded. A client that sets it only restricts itself.
const confinedHeader = "X-Aqueduct-Confined"

// Confined reports whether a request has presented a user token, to this node or to one that has forwarded it. It does not apply
// to a route's call.
func Confined(r *http.Request) bool { return r.Header[confinedHeader] != nil }

// Confinement returns the headers that keep a request Confined at another node.
func Confinement(r *http.Request) http.Header {
	if Confined(r) {
		return http.Header{confinedHeader: {"true"}}
	}
	return nil
}

// OtherUser returns the message for a field that names another user than the token's.
func OtherUser(field, user, named string) string {
	return fmt.Sprintf("%s must be absent or the token's user %q, got %.64q", field, user, named)
}

// NoSharedKeys is the message for a shared idempotency key, whose job any user may have submitted.
const NoSharedKeys = `idempotency_scope must be "user" with a user token, got "shared"`

// confine returns a copy of r that is confined to a user in the way that the route declares.
func confine(rt mux.Route, r *http.Request, user string) (_ *http.Request, e *rejection) {
	r = r.Clone(caller.WithUser(r.Context(), user))
	if rt.User != mux.UserHeader {
		r.Header.Set(confinedHeader, "true")
	}
	switch rt.User {
	case mux.UserParam:
		e = editQuery(r.URL, user, setUserParam)
	case mux.UserSession:
		e = editQuery(r.URL, user, prefixSession)
	case mux.UserHeader:
		e = setUserHeader(r.Header, user)
	case mux.UserInHandler:
	default:
		needed := "an admin token"
		if rt.Access == mux.API {
			needed = "an API or admin token"
		}
		e = forbidden("this route concerns all users and requires %s, got a user token", needed)
	}
	return r, e
}

// editQuery applies edit to the parameters of u. It rejects a malformed query, because encoding it again would drop a filter.
func editQuery(u *url.URL, user string, edit func(params url.Values, user string) *rejection) *rejection {
	params, err := url.ParseQuery(u.RawQuery)
	if err != nil {
		return forbidden("the query string must be well-formed with a user token: %v", err)
	}
	e := edit(params, user)
	u.RawQuery = params.Encode()
	return e
}

func setUserParam(params url.Values, user string) *rejection {
	if slices.Contains(params["idempotency_scope"], "shared") {
		return forbidden(NoSharedKeys)
	}
	e := checkNamed("user_id", user, params["user_id"])
	params.Set("user_id", user)
	return e
}

func setUserHeader(h http.Header, user string) *rejection {
	if httpguts.HeaderValuesContainsToken(h["Connection"], userHeader) { // the header would not reach the tenant's owner
		return forbidden("Connection must not name X-Aqueduct-User-ID with a user token")
	}
	e := checkNamed("X-Aqueduct-User-ID", user, slices.Concat(h[userHeader], h[userAlias]))
	h[userHeader] = []string{user}
	return e
}

// checkNamed rejects the values of a field if one of them names another user.
func checkNamed(field, user string, values []string) *rejection {
	for _, named := range values {
		if named != "" && named != user {
			return forbidden("%s", OtherUser(field, user, named))
		}
	}
	return nil
}

// prefixSession moves a session into the user's namespace. An ID that has the prefix stays, so that a listed ID can be used as it is.
func prefixSession(params url.Values, user string) *rejection {
	if name := params.Get(protocol.ParamSessionID); name != "" {
		params.Set(protocol.ParamSessionID, sitesession.Address{User: user, Name: name}.ID())
	}
	return nil
}
