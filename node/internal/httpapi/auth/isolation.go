package auth

import (
	"net/http"

	"github.com/aquifer-fleet/aquifer/node/internal/models/isolation/mark"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/mux"
)

// exemptAdmin returns an admitted request to a route with isolate_users, marked if it has an admin token. On a node without tokens,
// every client is an operator.
func (g *Guard) exemptAdmin(rt mux.Route, r *http.Request, namesUser bool) *http.Request {
	if granted, _ := g.grantOf(rt, r); g.enabled() && (granted.Access != mux.Admin || granted.User != "") {
		return r
	}
	access := mark.Admin
	if namesUser {
		access = mark.AdminForUser
	}
	r = r.Clone(r.Context())
	r.Header.Set(mark.Header, string(access))
	return r
}
