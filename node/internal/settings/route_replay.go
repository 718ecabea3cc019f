package settings

import (
	"fmt"

	"golang.org/x/net/http/httpguts"

	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
)

const loginCookieRule = "the name of one cookie, such as sessionid"

// checkReplay checks the keys replay and login_cookie of a route.
func (f File) checkReplay(route *routing.Route, path string, r *Report) {
	if route.Replay {
		r.Check(route.Listen != "", path+".replay", "false on a route without listen", true)
		r.Check(!f.NoWebSockets, path+".replay", "false with AQUIFER_WS_ENABLED=false", true)
	}
	if name := route.LoginCookie; name != "" {
		r.Check(httpguts.ValidHeaderFieldName(name), path+".login_cookie", loginCookieRule, name)
		r.Check(route.Replay, path+".login_cookie", "unset on a route without replay: true", name)
	}
}

// formatReplay returns those of the keys replay and login_cookie that a route sets, each after a comma.
func formatReplay(r *routing.Route) (text string) {
	if r.Replay {
		text += ", replay: true"
	}
	if r.LoginCookie != "" {
		text += fmt.Sprintf(", login_cookie: %q", r.LoginCookie)
	}
	return text
}
