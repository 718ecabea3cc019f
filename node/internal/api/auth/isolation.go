package auth

import (
	"net/http"

	"github.com/aquifer-fleet/aquifer/internal/caller"
	"github.com/aquifer-fleet/aquifer/node/internal/models/isolation/mark"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/mux"
)

// markIsolation returns an admitted request to a route, with the mark that its token calls for.
func (g *Guard) markIsolation(rt mux.Route, route *routing.Route, r *http.Request, namesUser bool) *http.Request {
	if !route.Isolates() && !route.IsolatesByDefault() {
		return r
	}
	granted, _ := g.grantOf(rt, r)
	isAdmin := granted.Access == mux.Admin && granted.User == ""
	isOperator := isAdmin || !g.enabled() // on a node without tokens, every client is
	var access mark.Access
	switch {
	case route.IsolatesByDefault() && caller.User(r.Context()) != "":
		access = mark.User
	case namesUser && (isAdmin || isOperator && route.Isolates()):
		access = mark.AdminForUser
	case isOperator && route.Isolates():
		access = mark.Admin
	default:
		return r
	}
	r = r.Clone(r.Context())
	r.Header.Set(mark.Header, string(access))
	return r
}
