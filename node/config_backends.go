package node

import (
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
)

// Backend is one of the backends of a Route. See docs/guides/backends.md.
type Backend struct {
	URL  string // absolute http or https URL; with the prefix "dns+", each address of its host is a backend
	Name string // identifies the backend in the API and in logs; the default is the URL, with #2, #3 and so on for repeats

	// Regions, in place of URL, makes the same route in these regions a backend. The single name "all" stands for every other region.
	// Only Models and SpillAfter apply to such an entry.
	Regions []string

	// APIKey replaces the client's credential. If any backend of a route has one, a client's API key must be a token of the node.
	// A node without tokens serves such a route only to loopback clients.
	APIKey       string
	APIKeyHeader string // carries APIKey; the default is the header that the client has used

	Models     map[string]string // the backend's own name for each model that it serves; nil means that the node learns them
	SpillAfter time.Duration     // if positive, the backend gets only the calls that no other would start within this time

	// If neither of these is set, those of the Route apply. Without those, a backend with APIKey or SpillAfter has no limit, and the
	// node finds the limit of any other.
	MaxConcurrent int  // calls in flight
	Adaptive      bool // find the limit, up to MaxConcurrent if that is set

	RPM, TPM float64 // requests and tokens a minute, for all models together; 0 means no limit
}

// forRouting converts r to the type that package routing uses. routeOf converts it back.
func (r Route) forRouting() routing.Config {
	c := routing.Config{
		URL: r.URL, MaxWait: r.MaxWait, MaxBodyBytes: r.MaxBodyBytes, ResumeFor: r.ResumeFor, LocalBatches: r.LocalBatches,
		TrustedProxies: r.TrustedProxies, UserHeader: r.UserHeader,
		URLs: r.URLs, Pool: r.Pool, MaxConcurrent: r.MaxConcurrent, Adaptive: r.Adaptive, IsolateUsers: r.IsolateUsers,
		Listen: r.Listen, Anonymous: r.Anonymous, PlainHTTP: r.PlainHTTP, HealthPath: r.HealthPath,
		Sticky: r.Sticky, CA: r.CA, ServerName: r.ServerName, Replay: r.Replay, LoginCookie: r.LoginCookie,
		LoginPath: r.LoginPath, LoginField: r.LoginField,
	}
	if r.Users != nil {
		c.Users = convertValues(*r.Users, func(u UserLimits) routing.UserConfig { return routing.UserConfig(u) })
	}
	if r.Backends == nil {
		return c
	}
	c.Backends = make([]routing.Backend, len(*r.Backends))
	for i, b := range *r.Backends {
		c.Backends[i] = routing.Backend{
			URL: b.URL, Name: b.Name, Regions: b.Regions, APIKey: routing.Secret(b.APIKey), APIKeyHeader: b.APIKeyHeader,
			Models: b.Models, SpillAfter: b.SpillAfter, MaxConcurrent: b.MaxConcurrent, Adaptive: b.Adaptive, RPM: b.RPM, TPM: b.TPM,
		}
	}
	return c
}

func routeOf(c routing.Config) Route {
	r := Route{
		URL: c.URL, MaxWait: c.MaxWait, MaxBodyBytes: c.MaxBodyBytes, ResumeFor: c.ResumeFor, LocalBatches: c.LocalBatches,
		TrustedProxies: c.TrustedProxies, UserHeader: c.UserHeader,
		URLs: c.URLs, Pool: c.Pool, MaxConcurrent: c.MaxConcurrent, Adaptive: c.Adaptive, IsolateUsers: c.IsolateUsers,
		Listen: c.Listen, Anonymous: c.Anonymous, PlainHTTP: c.PlainHTTP, HealthPath: c.HealthPath,
		Sticky: c.Sticky, CA: c.CA, ServerName: c.ServerName, Replay: c.Replay, LoginCookie: c.LoginCookie,
		LoginPath: c.LoginPath, LoginField: c.LoginField,
	}
	if c.Users != nil {
		r.Users = new(convertValues(c.Users, func(u routing.UserConfig) UserLimits { return UserLimits(u) }))
	}
	if c.Backends == nil {
		return r
	}
	backends := make([]Backend, len(c.Backends))
	for i, b := range c.Backends {
		backends[i] = Backend{
			URL: b.URL, Name: b.Name, Regions: b.Regions, APIKey: string(b.APIKey), APIKeyHeader: b.APIKeyHeader,
			Models: b.Models, SpillAfter: b.SpillAfter, MaxConcurrent: b.MaxConcurrent, Adaptive: b.Adaptive, RPM: b.RPM, TPM: b.TPM,
		}
	}
	r.Backends = &backends
	return r
}
