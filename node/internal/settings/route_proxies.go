package settings

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"golang.org/x/net/http/httpguts"

	"github.com/aquifer-fleet/aquifer/internal/provider/catalog"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
	"github.com/aquifer-fleet/aquifer/node/internal/web/forwarded"
)

const (
	proxiesRule    = "a list of IP addresses or ranges such as 10.0.0.0/8, or " + forwarded.NoProxies
	userHeaderRule = "the name of a header without a credential, such as Remote-User"
)

// joinProxies converts trusted_proxies to routing.Config.TrustedProxies. An entry may itself be a comma-separated list.
func joinProxies(list []string) string {
	if list == nil {
		return ""
	}
	entries := strings.Fields(strings.ReplaceAll(strings.Join(list, " "), ",", " "))
	return cmp.Or(strings.Join(entries, " "), forwarded.NoProxies)
}

// checkProxies checks the keys trusted_proxies and user_header of a route.
func checkProxies(route *routing.Route, path string, r *Report) {
	if list := route.TrustedProxies; list != "" {
		_, invalid := forwarded.ParseProxies(list)
		r.Check(invalid == nil, path+".trusted_proxies", proxiesRule, strings.Join(invalid, ", "))
		r.Check(route.Listen != "", path+".trusted_proxies", "unset on a route without listen", list)
	}
	if name := route.UserHeader; name != "" {
		keyHeaders := catalog.APIKeyHeaders()
		secret := name == "Cookie" || slices.Contains(keyHeaders[:], name) // the API and the log show user IDs
		r.Check(httpguts.ValidHeaderFieldName(name) && !secret, path+".user_header", userHeaderRule, name)
		r.Check(route.Anonymous, path+".user_header", "unset on a route without anonymous: true", name)
	}
}

// formatProxies returns those of the keys trusted_proxies and user_header that a route sets, each after a comma.
func formatProxies(r *routing.Route) (text string) {
	if r.TrustedProxies != "" {
		text += fmt.Sprintf(", trusted_proxies: %q", r.TrustedProxies)
	}
	if r.UserHeader != "" {
		text += fmt.Sprintf(", user_header: %q", r.UserHeader)
	}
	return text
}
