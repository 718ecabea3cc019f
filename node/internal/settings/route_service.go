package settings

import (
	"cmp"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"regexp"

	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
)

// The values of a route's key api.
const apiAuto, apiHTTP = "auto", "http"

const (
	apiRule    = apiAuto + " or " + apiHTTP
	listenRule = `a host and a port, such as "127.0.0.1:3000" or ":3000"`

	healthPathRule = `a URL-encoded path that starts with a slash, such as "/healthz"`
)

var healthPath = regexp.MustCompile(`^(/([\w.~!$&'()*+,;=:@/?-]|%[[:xdigit:]]{2})*)?$`)

// checkServices checks the keys listen, anonymous, api and health_path of all routes. prefix starts the path of each.
func (f File) checkServices(prefix string, r *Report) {
	listeners := make(map[string]string)
	for name, route := range sorted(f.RouteTable()) {
		path := prefix + RedactURL(name)
		checkProxies(route, path, r)
		checkTLS(route, path, r)
		f.checkReplay(route, path, r)
		r.Check(healthPath.MatchString(route.HealthPath), path+".health_path", healthPathRule, RedactURL(route.HealthPath))
		if route.Anonymous {
			r.Check(route.Listen != "", path+".anonymous", "false on a route without listen", true)
			r.Check(!route.HasKeys, path+".anonymous", "false on a route whose backends have API keys", true)
		}
		if setting := modelSetting(route); route.PlainHTTP && setting != "" {
			r.Reject(path+".api", apiAuto+" on a route with "+setting+", which applies only to model calls", apiHTTP)
		}
		if route.Listen == "" {
			continue
		}
		r.Check(IsHostPort(route.Listen), path+".listen", listenRule, route.Listen)
		r.Check(!leadsToItself(route), path+".listen", "another address than that of the route's backends", route.Listen)
		if other, taken := listeners[route.Listen]; taken {
			r.Reject(path+".listen", "another address than that of "+other, route.Listen)
		}
		listeners[route.Listen] = path
	}
}

// modelSetting returns a setting of the route that api: http would turn off, or "".
func modelSetting(route *routing.Route) string {
	switch {
	case route.Isolates():
		return "isolate_users"
	case route.LocalBatches:
		return "batches: " + batchesLocal
	}
	for user := range route.Users {
		if limits := route.LimitsOf(user); limits.TPM > 0 || limits.TokensPerDay > 0 {
			return "a user's tpm or tokens_per_day"
		}
	}
	for _, b := range route.Backends {
		if b.Models != nil || b.TPM > 0 {
			return "a backend's models or tpm"
		}
	}
	return ""
}

// leadsToItself reports whether a backend of the route is evidently the route's own port, so that each call would loop.
func leadsToItself(route *routing.Route) bool {
	host, port, _ := net.SplitHostPort(route.Listen)
	own := localAddr(cmp.Or(host, "0.0.0.0"))
	for _, base := range route.BaseURLs() {
		u, err := url.Parse(base)
		if err != nil || u.Port() != port {
			continue
		}
		backend := localAddr(u.Hostname())
		viaLoopback := backend.IsLoopback() && (backend == own || own.IsUnspecified())
		if u.Hostname() == host || viaLoopback {
			return true
		}
	}
	return false
}

// localAddr returns the address of a host that needs no lookup, or else the zero Addr.
func localAddr(host string) netip.Addr {
	if host == "localhost" {
		host = "127.0.0.1"
	}
	addr, _ := netip.ParseAddr(host)
	return addr
}

// formatService returns the keys for web services that a route sets, each after a comma.
func formatService(r *routing.Route) (text string) {
	if r.Listen != "" {
		text += fmt.Sprintf(", listen: %q", r.Listen) + formatProxies(r) + formatReplay(r)
	}
	if r.Anonymous {
		text += ", anonymous: true"
	}
	if r.PlainHTTP {
		text += ", api: " + apiHTTP
	}
	if r.CA != "" {
		text += ", ca_file: set"
	}
	if r.ServerName != "" {
		text += ", server_name: " + r.ServerName
	}
	if r.Sticky {
		text += ", sticky: true"
	}
	if r.HealthPath != "" {
		text += fmt.Sprintf(", health_path: %q", RedactURL(r.HealthPath))
	}
	return text
}
