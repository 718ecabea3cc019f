// Package routing maps requests and responses between a client and the target of a named route. It holds the route table, checks
// paths, builds a request's job, identifies its credentials and rewrites the links in its response. It has no mutable state.
package routing

import (
	"cmp"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/provider/modelapi"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/web/forwarded"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// Prefix is the start of the path of every request to a named route.
const Prefix = "/via/"

const defaultMaxWait = 5 * time.Minute

// Config is a named route as it is configured. The node sends each request to /via/NAME/PATH on to URL/PATH.
type Config struct {
	URL          string        // absolute http or https URL, which may have a path; or "unix:" and the path of a socket
	MaxWait      time.Duration // longest wait for a permit; 0 means 5 minutes
	MaxBodyBytes int64         // largest request body; 0 means 32 MiB, or AQUIFER_MAX_BODY_BYTES if that is larger or below 1 MiB
	ResumeFor    time.Duration // how long a call outlives a hang-up of its client; 0 cancels it at once
	LocalBatches bool          // the node serves OpenAI's Files and Batches API itself; see docs/guides/batches.md

	// A route has one of URL, URLs, Backends and Pool. See docs/guides/inference.md and backends.md.
	URLs          string // base URLs of several backends, separated by spaces; they form a pool with the name of the route
	Pool          string // ID of a pool whose members register themselves
	MaxConcurrent int    // calls in flight at each of URLs; 0 means that the node finds the limit
	Adaptive      bool   // find the limit of each of URLs, up to MaxConcurrent

	// Backends is the long form of URLs. See docs/guides/backends.md.
	Backends []Backend

	// IsolateUsers, on a route whose backends have API keys, limits a user token to running models and to its own objects.
	// nil does so too, but spares API tokens, other APIs and objects without an owner. See docs/operate/security.md.
	IsolateUsers *bool
	// Users holds limits by user ID. The entry "*" applies to each user separately.
	Users map[string]UserConfig

	// Listen is an address, such as "127.0.0.1:3000", at which every path belongs to the route. See docs/guides/web-service.md.
	Listen string
	// TrustedProxies lists the addresses and CIDR ranges, separated by spaces, whose X-Forwarded-For counts at Listen. The default is
	// loopback, and "none" trusts no address.
	TrustedProxies string
	// UserHeader is the header in which a trusted proxy names the user. It needs Anonymous.
	UserHeader string
	// Anonymous admits clients without a token at Listen. Such a route cannot have API keys.
	Anonymous bool
	// PlainHTTP is api: http, and means that no call of the route is a model call.
	PlainHTTP bool
	// HealthPath is a path, such as "/healthz", for which each backend answers a GET cheaply. The node checks it regularly.
	// See docs/guides/health-checks.md.
	HealthPath string
	// Sticky keeps each user with one backend while that is healthy.
	Sticky bool
	// Replay resumes the WebSockets and streamed responses at Listen whose clients ask for it. See docs/guides/replay.md.
	Replay bool
	// LoginCookie is the name of the cookie that tells apart the users of those sessions. It needs Replay. Prefer LoginPath.
	LoginCookie string
	// LoginPath is a page of the site, such as "/api/me", that returns the user of a named session as JSON. It needs Replay and LoginField.
	LoginPath string
	// LoginField is the field of that page with the user's ID, such as "id" or "user.id".
	LoginField string
	// SessionPath is the path, such as "/ws", at which a named session belongs to its user and name alone, so that
	// servers and jobs can write to it. It needs Replay, and a login other than LoginCookie. See docs/guides/chat.md.
	SessionPath string
	// SessionBackend set to "none" makes the sessions at SessionPath inboxes, which connect to no backend.
	SessionBackend string
	// CA holds certificates in PEM, which replace the system's roots for the route's https backends.
	CA string
	// ServerName is the name in those backends' certificates, if that is not the host of their URLs.
	ServerName string
}

// Route is one named route. Its Config has the defaults applied: URL has no trailing slash, a MaxBodyBytes of 0 means no limit,
// and Backends includes URLs. If there are Backends, they are the static members of Pool, which is the route's name.
type Route struct {
	Config
	Name string
	// HasKeys is true if any backend has an API key. A client's API key is then a token of the node.
	HasKeys bool
	// Proxies is the parsed TrustedProxies.
	Proxies forwarded.Proxies

	keyHeaders  []string // the headers that may carry that token
	traits      apiTraits
	listsModels func(pool string) bool // may be nil
	limitsBody  bool                   // an operator has chosen MaxBodyBytes
	ownQueues   bool                   // see job.Call.RouteQueue
}

// New returns the route with the given name. maxBodyBytes is the default of Config.MaxBodyBytes.
func New(name string, c Config, maxBodyBytes int64) *Route {
	if c.NeedsPool() {
		c.URL, c.URLs = "", c.URL
	}
	r := &Route{Config: c, Name: name}
	r.URL = strings.TrimRight(c.URL, "/")
	r.Proxies, _ = forwarded.ParseProxies(c.TrustedProxies) // package settings rejects invalid entries
	r.UserHeader = http.CanonicalHeaderKey(c.UserHeader)
	r.MaxWait = cmp.Or(c.MaxWait, defaultMaxWait)
	r.MaxBodyBytes = cmp.Or(c.MaxBodyBytes, maxBodyBytes)
	r.limitsBody = c.MaxBodyBytes != 0 || !slices.Contains([]int64{0, DefaultMaxBody}, maxBodyBytes)
	r.Backends = c.backendsWithDefaults()
	if r.Backends != nil {
		r.Pool = name
	}
	r.useKeysOf(r.Backends)
	r.traits = r.traitsWith(r.Backends)
	return r
}

func (r *Route) useKeysOf(backends []Backend) {
	r.HasKeys = slices.ContainsFunc(backends, func(b Backend) bool { return b.APIKey != "" })
	r.keyHeaders = keyHeadersOf(backends)
}

// HasRegions reports whether the route lists other regions among its backends.
func (r *Route) HasRegions() bool {
	return slices.ContainsFunc(r.Backends, func(b Backend) bool { return b.Regions != nil })
}

// BaseURLs returns the configured URLs of the route's backends. Those of a pool's registered members are not among them.
func (r *Route) BaseURLs() (urls []string) {
	if r.URL != "" {
		return []string{r.URL}
	}
	for _, b := range r.Backends {
		if b.Regions == nil {
			urls = append(urls, b.URL)
		}
	}
	return urls
}

// confinesPaths reports whether a path such as /a/../b could take a client anywhere that it may not go.
func (r *Route) confinesPaths() bool {
	if r.HasKeys || r.RestrictsUsers() {
		return true
	}
	urls := r.BaseURLs()
	return urls == nil || slices.ContainsFunc(urls, func(url string) bool { return strings.Count(url, "/") > len("//") })
}

// Target returns the name of the target of the route's jobs.
func (r *Route) Target() string { return (&job.Request{URL: r.URL, PoolID: r.Pool}).Target() }

// Table holds routes by name. A Table must not change once it is in use.
type Table map[string]*Route

// NewTable returns the routes with the given names. maxBodyBytes is the default of Config.MaxBodyBytes.
func NewTable(configs map[string]Config, maxBodyBytes int64) Table {
	routes := make(Table, len(configs))
	for name, c := range configs {
		routes[name] = New(name, c, maxBodyBytes)
	}
	for _, r := range routes {
		r.ownQueues = len(r.Users) > 0 && routes.sharesTarget(r)
		if owner := routes[r.Pool]; owner != nil { // a route may name the pool of another route's backends
			r.useKeysOf(owner.Backends)
			r.IsolateUsers = cmp.Or(r.IsolateUsers, owner.IsolateUsers)
			r.traits = r.traitsWith(owner.Backends)
		}
	}
	return routes
}

// sharesTarget reports whether another route has the target of r.
func (routes Table) sharesTarget(r *Route) bool {
	for _, other := range routes {
		if other != r && other.Target() == r.Target() {
			return true
		}
	}
	return false
}

// Of returns the route that a request path names, or nil.
func (routes Table) Of(path string) *Route {
	name, _, _ := strings.Cut(strings.TrimPrefix(path, Prefix), "/")
	return routes[name]
}

// Resolve returns the route that an escaped request path names, and the URL of the request to the target. For a pool, that
// URL has only a path and a query. The error is a fault.
func (routes Table) Resolve(path, query string) (_ *Route, url string, err error) {
	return routes.resolve(path, query, false)
}

// ResolveRequest is Resolve for a client's request, which may have arrived at the route's own port.
func (routes Table) ResolveRequest(r *http.Request) (_ *Route, url string, err error) {
	return routes.resolve(r.URL.EscapedPath(), r.URL.RawQuery, forwarded.In(r.Header))
}

func (routes Table) resolve(path, query string, atPort bool) (_ *Route, url string, err error) {
	name, rest := strings.TrimPrefix(path, Prefix), ""
	if at := strings.IndexByte(name, '/'); at >= 0 {
		name, rest = name[:at], name[at:]
	}
	route := routes[name]
	if route == nil {
		return nil, "", fault.New(fault.NotFound, "no route is named %.64q; routes are listed under routes in the YAML file", name)
	}
	if err := checkPath(rest); err != nil && (!atPort || route.confinesPaths()) {
		return nil, "", err
	}
	if !route.PlainHTTP {
		rest = modelapi.PathUnder(route.URL, rest)
	}
	url = route.URL + rest
	if query == "" {
		return route, url, nil
	}
	if strings.ContainsFunc(query, endsQuery) {
		return nil, "", fault.New(fault.Invalid, "the query must not contain a space, a control character or #")
	}
	return route, url + "?" + query, nil
}
