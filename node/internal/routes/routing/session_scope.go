package routing

import (
	"cmp"
	"fmt"
	"net/http"
	"strings"

	"github.com/aquifer-fleet/aquifer/internal/sitesession"
)

// VisitorOf returns whose share of the limits a socket at the route's port takes. tokenUser is the user of its token, or "". Cookies
// and API keys do not count, because a client can make up any number of them.
func (r *Route) VisitorOf(req *http.Request, tokenUser string) string {
	if user := cmp.Or(tokenUser, r.proxyUser(req.Header)); user != "" {
		return "user " + user
	}
	return r.Proxies.Visitor(req)
}

// SessionScope returns the hash of what a recorded session belongs to, and whether that includes a login. req has arrived at the
// route's port. A site's login_path replaces the cookie, and Site.Identify adds its user later.
func (r *Route) SessionScope(req *http.Request, site *sitesession.Site, tokenUser string) (scope string, hasLogin bool) {
	h := site.Header
	user, cookie := r.proxyUser(h), cookieValues(h, r.LoginCookie)
	if site.Login.Path != "" {
		cookie = nil
	}
	joined := func(name string) string { return strings.Join(h[name], "\n") }
	scope = sitesession.Hash(
		r.Name, strings.ToLower(req.Host), joined("X-Forwarded-Host"), site.Target, joined("Origin"), tokenUser, user, strings.Join(cookie, ";"),
	)
	return scope, tokenUser != "" || user != "" || len(cookie) > 0
}

// proxyUser returns the user that user_header names. The port has removed the header unless a trusted proxy has sent it.
func (r *Route) proxyUser(h http.Header) string {
	if users := h[r.UserHeader]; len(users) > 0 {
		return users[len(users)-1] // a proxy may have appended its value to the visitor's
	}
	return ""
}

// cookieValues returns every value of a cookie that is not empty, because backends differ in which one they use. Unlike net/http,
// it keeps values such as JSON, which browsers send.
func cookieValues(h http.Header, name string) (values []string) {
	for pair := range strings.SplitSeq(strings.Join(h["Cookie"], ";"), ";") {
		key, value, _ := strings.Cut(pair, "=")
		if value = strings.TrimSpace(value); name != "" && strings.TrimSpace(key) == name && value != "" && value != `""` {
			values = append(values, value)
		}
	}
	return values
}

// SessionAddress returns the address of a named session if it is at the route's session_path. A site's login_path adds
// the user later, unless a token or a proxy has named it.
func (r *Route) SessionAddress(req *http.Request, name, tokenUser string) (_ sitesession.Address, atPath bool) {
	path := strings.TrimPrefix(req.URL.Path, Prefix+r.Name)
	if r.SessionPath == "" || strings.TrimSuffix(path, "/") != strings.TrimSuffix(r.SessionPath, "/") {
		return sitesession.Address{}, false
	}
	stated, _, _ := strings.Cut(req.Header.Get("X-Forwarded-Host"), ",")
	return sitesession.Address{
		Route: r.Name, Host: cmp.Or(strings.TrimSpace(stated), req.Host, r.Name),
		User: cmp.Or(tokenUser, r.proxyUser(req.Header)), Name: name,
	}, true
}

// CheckSession returns an error unless a socket could open a session.
func (routes Table) CheckSession(a sitesession.Address) error {
	if route := routes[a.Route]; a.Route != "" && (route == nil || route.SessionPath == "") {
		return fmt.Errorf("route must be the name of a route with session_path, got %.64q", a.Route)
	}
	return a.Check()
}
