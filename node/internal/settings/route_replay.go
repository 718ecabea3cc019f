package settings

import (
	"fmt"
	"regexp"

	"golang.org/x/net/http/httpguts"

	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
)

const (
	loginCookieRule = "the name of one cookie, such as sessionid"
	loginPathRule   = `a URL-encoded path that starts with a slash, such as "/api/me"`
	loginFieldRule  = "the JSON field with the user's ID, such as id or user.id"

	sessionPathRule    = `a path that starts with a slash and has no query, such as "/ws"`
	sessionBackendRule = protocol.BackendNone + " or absent"
)

var sessionPath = regexp.MustCompile(`^/[^\s?#%*]*$`)

var loginField = regexp.MustCompile(`^[^.\s\[\]]+(\.[^.\s\[\]]+)*$`)

// checkReplay checks the keys replay, login_* and session_* of a route.
func (f File) checkReplay(route *routing.Route, path string, r *Report) {
	if at := route.SessionPath; at != "" {
		r.Check(sessionPath.MatchString(at), path+".session_path", sessionPathRule, RedactURL(at))
		r.Check(route.Replay, path+".session_path", "unset on a route without replay: true", RedactURL(at))
		r.Check(route.LoginPath != "" || route.UserHeader != "" || !route.Anonymous, path+".session_path",
			"unset on a route that learns no user's ID; set login_path and login_field, or user_header", RedactURL(at))
	}
	if backend := route.SessionBackend; backend != "" {
		r.Check(backend == protocol.BackendNone, path+".session_backend", sessionBackendRule, backend)
		r.Check(route.SessionPath != "", path+".session_backend", "unset on a route without session_path", backend)
	}
	if route.Replay {
		r.Check(route.Listen != "", path+".replay", "false on a route without listen", true)
		r.Check(!f.NoWebSockets, path+".replay", "false with AQUIFER_WS_ENABLED=false", true)
	}
	if name := route.LoginCookie; name != "" {
		r.Check(httpguts.ValidHeaderFieldName(name), path+".login_cookie", loginCookieRule, name)
		r.Check(route.Replay, path+".login_cookie", "unset on a route without replay: true", name)
	}
	if page := route.LoginPath; page != "" || route.LoginField != "" {
		r.Check(page != "" && healthPath.MatchString(page), path+".login_path", loginPathRule, RedactURL(page))
		r.Check(loginField.MatchString(route.LoginField), path+".login_field", loginFieldRule, route.LoginField)
		r.Check(route.Replay, path+".login_path", "unset on a route without replay: true", RedactURL(page))
	} else if route.LoginCookie != "" {
		r.Warnf(path+".login_cookie", "a cookie that outlasts a logout gives the next user the last one's named sessions; set login_path and login_field")
	}
}

// formatReplay returns those of the keys replay, login_* and session_* that a route sets, each after a comma.
func formatReplay(r *routing.Route) (text string) {
	if r.Replay {
		text += ", replay: true"
	}
	if r.LoginCookie != "" {
		text += fmt.Sprintf(", login_cookie: %q", r.LoginCookie)
	}
	if r.LoginPath != "" {
		text += fmt.Sprintf(", login_path: %q, login_field: %q", r.LoginPath, r.LoginField)
	}
	if r.SessionPath != "" {
		text += fmt.Sprintf(", session_path: %q", r.SessionPath)
	}
	if r.SessionBackend != "" {
		text += ", session_backend: " + r.SessionBackend
	}
	return text
}
