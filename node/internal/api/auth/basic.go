package auth

import (
	"net/http"
	"slices"
	"strings"
)

// withPasswordAsToken returns a copy of a request whose Basic password is one of the node's tokens, with that token in the node's own
// header. Clients such as git and pip take credentials only in a URL. Any other password is the backend's.
func (g *Guard) withPasswordAsToken(r *http.Request) *http.Request {
	if !g.enabled() {
		return r
	}
	_, password, ok := r.BasicAuth()
	if !ok || !g.isToken(password) {
		return r
	}
	r = r.Clone(r.Context())
	r.Header.Set(authorization, "Bearer "+password) // from here on it is a token in place of an API key, which reaches no backend
	if tokenOf(r.Header, true) == "" {
		r.Header.Set(tokenHeader, password)
	}
	return r
}

// needsBasicChallenge reports whether a request comes from git, which sends its password only after a challenge. A browser must get
// none, because it would then add the token to the requests of other sites.
func needsBasicChallenge(r *http.Request) bool {
	product, _, _ := strings.Cut(r.UserAgent(), "/")
	return slices.Contains([]string{"git", "git-lfs", "JGit"}, product)
}
