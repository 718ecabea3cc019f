package settings

import (
	"errors"
	"fmt"
	"log/slog"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// A new key of a route changes this file, routing.Config, and node.Route with its conversions.

// routeBlock is one entry under routes in the YAML file.
type routeBlock struct {
	URL            string               `yaml:"url"`
	URLs           []string             `yaml:"urls"`
	Backends       []backendBlock       `yaml:"backends"`
	Pool           string               `yaml:"pool"`
	MaxWait        *int64               `yaml:"max_wait"`
	MaxBody        *int64               `yaml:"max_body"`
	ResumeFor      int64                `yaml:"resume_for"`
	Batches        string               `yaml:"batches"`
	IsolateUsers   *bool                `yaml:"isolate_users"`
	Users          map[string]userBlock `yaml:"users"`
	Listen         string               `yaml:"listen"`
	Proxies        []string             `yaml:"trusted_proxies"`
	UserHeader     string               `yaml:"user_header"`
	Anonymous      bool                 `yaml:"anonymous"`
	API            string               `yaml:"api"`
	HealthPath     string               `yaml:"health_path"`
	Sticky         bool                 `yaml:"sticky"`
	Replay         bool                 `yaml:"replay"`
	LoginCookie    string               `yaml:"login_cookie"`
	LoginPath      string               `yaml:"login_path"`
	LoginField     string               `yaml:"login_field"`
	SessionPath    string               `yaml:"session_path"`
	SessionBackend string               `yaml:"session_backend"`
	CAFile         string               `yaml:"ca_file"`
	ServerName     string               `yaml:"server_name"`
	apiKeyBlock    `yaml:",inline"`
	block          `yaml:",inline"`
}

// routeKeys are the keys of routeBlock that a block does not have, in the order in which error messages list them.
var routeKeys = []key{
	{"url", routeURLRule, "", nil, "",
		"The base URL. Requests cannot reach anything above its path. If it ends in a version such as `/v1`, and a request's path starts " +
			"with the same, the backend gets `/v1` only once. With `unix:/path`, the node speaks plain HTTP to a socket that it may write to, " +
			"and sends `Host: localhost` under `/via/`. In a cluster, that backend must run beside every node. Only a route can name a socket."},
	{"urls", routeURLsRule, "", nil, "",
		"Instead of `url`: the base URLs of equal servers. It is short for `backends` whose entries have only a `url`. With either, the " +
			"route's `max_concurrent` applies to each backend, and its other limits to all together."},
	{"backends", backendsRule, "", nil, "", "Instead of `url`: backends that differ, each with its [own settings](#backends)."},
	{"pool", job.PoolIDRule, "", nil, "",
		"Instead of `url`: the ID of a pool whose members register themselves. The pool's jobs and all its routes share one set of limits, " +
			"which you may write here or under `pools`."},
	{"max_wait", maxWaitRule, "s", normalizeWhole, "`300`", "How long a call may wait to start."},
	{"max_body", maxBodyRule, "bytes", normalizeWhole, "`32MB`",
		"The largest request body. `AQUIFER_MAX_BODY_BYTES` replaces the default if it is above 32 MB or below 1 MB. If you set neither, " +
			"some uploads have no limit; see docs/reference/routes.md."},
	{"resume_for", resumeForRule, "s", normalizeWhole, "`0`",
		"How long a call keeps running after its client has hung up, so that the client can return for the response. An SDK's retry, which " +
			"has `X-Stainless-Retry-Count`, joins an identical call whose client has left."},
	{"batches", batchesRule, "", normalizeWord, "`provider`",
		"With `local`, the node serves OpenAI's Files and Batch API itself, instead of passing those requests on. The SDK's base URL must " +
			"end in the route's name, `/openai`, `/api` or a version such as `/v1`. Appending `/_aquifer` to it selects the node's Batch API on " +
			"any route."},
	{"isolate_users", boolRule, "", normalizeBool, "on for user tokens, if the route has API keys",
		"Lets each user call models, but reach only that user's files and other stored objects. `true` also covers API tokens, every path, " +
			"and objects without an owner. `false` shares the account. See docs/operate/security.md#isolate-users."},
	{"users", usersRule, "", nil, "", "The [limits of single users](#users). The entry `\"*\"` applies to each user separately."},
	{"listen", listenRule, "", nil, "", "Gives the route a port of its own, at which every path belongs to the route."},
	{"trusted_proxies", proxiesRule, "", normalizeList, "loopback",
		"The proxies in front of the route's port, whose `X-Forwarded-For` the node accepts. It needs `listen`. If you set the list, " +
			"loopback is trusted only if you list it too."},
	{"user_header", userHeaderRule, "", nil, "",
		"The header in which a trusted proxy names the user. The node removes it from all other requests. It needs `anonymous: true`, so a " +
			"route with API keys must use user tokens instead."},
	{"anonymous", boolRule, "", normalizeBool, "`false`",
		"Admits clients without a token at the route's port. It needs `listen`, and is not allowed if a backend has an API key. The same " +
			"route under `/via/` still needs a token."},
	{"api", apiRule, "", normalizeWord, "`auto`",
		"With `http`, no request counts as a model call. It is not allowed beside a setting that applies only to model calls, such as " +
			"`models`."},
	{"health_path", healthPathRule, "", nil, "a `HEAD` of the backend's URL",
		"The path for health checks. It starts at the host's root, and not at the path of `url`. It does not apply to well-known model " +
			"providers, backends with `spill_after`, or members that register themselves."},
	{"sticky", boolRule, "", normalizeBool, "`false`",
		"Keeps each user with one backend. Such a user does not spill to another backend while that one is only busy. If several routes use " +
			"one `pool`, it makes them all sticky."},
	{"replay", boolRule, "", normalizeBool, "`false`",
		"Resumes the WebSockets and streamed answers at the route's port after a lost connection, for clients that ask for it. It needs " +
			"`listen`."},
	{"login_cookie", loginCookieRule, "", nil, "",
		"The cookie that holds a visitor's login, and so decides who may open a named WebSocket session. Prefer `login_path`, because a " +
			"cookie that outlasts a logout gives the browser's next user the last one's sessions. It needs `replay`."},
	{"login_path", loginPathRule, "", nil, "",
		"A page of the backend that returns the logged-in user as JSON. The node requests it to decide who may open a named WebSocket " +
			"session. It needs `replay` and `login_field`."},
	{"login_field", loginFieldRule, "", nil, "", "Where the response of `login_path` has the user's ID."},
	{"session_path", sessionPathRule, "", nil, "",
		"The path whose named sessions servers and jobs can write to. It needs `replay`, and one of `login_path`, `user_header` and user " +
			"tokens. At this path, a transcript has the user's ID and the session's name as text, and elsewhere only their hash."},
	{"session_backend", sessionBackendRule, "", normalizeWord, "",
		"With `none`, the sessions at `session_path` are inboxes, which connect to no backend."},
	{"ca_file", caFileRule, "", nil, "the system's authorities",
		"The certificates that the node trusts at the route's `https` backends, except at well-known model providers. A self-signed one " +
			"works too. A relative path starts at the YAML file, and a reload reads the file again. The node presents no client certificate."},
	{"server_name", serverNameRule, "", nil, "the URL's host",
		"The name in the certificates of those backends, if the URL has another host. They also get it as `Host`."},
	{"api_key_env", apiKeyEnvRule, "", nil, "", "As for a [backend](#backends), if the route has a single `url`."},
	{"api_key_file", apiKeyFileRule, "", nil, "", "As for a [backend](#backends), if the route has a single `url`."},
	{"api_key_header", apiKeyHeaderRule, "", nil, "", "As for a [backend](#backends), if the route has a single `url`."},
}

// The bounds of the values, each with its rule.
const (
	maxMaxWait, maxWaitRule     = time.Hour, "whole seconds from 1 to 3600"
	maxRouteBody, maxBodyRule   = 256 << 20, "a size from 1 byte to 256MB"
	maxRouteURLs, routeURLsRule = 1000, "a list of 1 to 1000 different URLs"

	resumeForRule = "whole seconds from 0 to 3600"
	batchesRule   = batchesLocal + " or " + batchesProvider
	routeNameRule = "1 to 64 letters, digits, hyphens or underscores"
	routeURLRule  = "an absolute http or https URL in ASCII, without credentials, query and fragment"
)

var routeName = regexp.MustCompile(`^[A-Za-z0-9_-]{1,64}$`)

// RouteTable returns the routes with their defaults applied.
func (f File) RouteTable() routing.Table {
	table := routing.NewTable(f.Routes, f.RouteBodyBytes)
	for _, r := range table {
		if f.Targets.For(routeHost(r)).Metering.LLMTokens {
			r.AssumeModels()
		}
	}
	return table
}

// routeHost returns the target of a route in the form of job.Lane.Host.
func routeHost(r *routing.Route) string { return job.Lane{Target: r.Target()}.Host() }

// setRoutes sets Routes from the document, and reports their invalid values.
func (f *File) setRoutes(d document, r *Report) {
	f.Routes = nil
	if len(d.Routes) > 0 {
		f.Routes = make(map[string]routing.Config, len(d.Routes))
	}
	for name, b := range sorted(d.Routes) {
		path := "routes." + RedactURL(name)
		route := routing.Config{URL: strings.TrimSpace(b.URL), URLs: strings.Join(b.URLs, " "), Pool: b.Pool}
		route.Backends = f.readBackends(b.Backends, path, r)
		route.IsolateUsers, route.Users = b.IsolateUsers, readUsers(b.Users)
		route.HealthPath, route.Sticky = b.HealthPath, b.Sticky
		route.Replay, route.LoginCookie = b.Replay, strings.TrimSpace(b.LoginCookie)
		route.LoginPath, route.LoginField = b.LoginPath, b.LoginField
		route.SessionPath = b.SessionPath
		route.SessionBackend = b.SessionBackend
		route.CA, route.ServerName = f.readCA(b.CAFile, path+".ca_file", r), strings.TrimSpace(b.ServerName)
		if b.URLs != nil && (len(b.URLs) == 0 || len(strings.Fields(route.URLs)) != len(b.URLs)) {
			r.Reject(path+".urls", routeURLsRule, RedactURL(route.URLs))
		} else {
			f.checkRoute(name, route, path, r)
		}
		if c := b.MaxConcurrent; c != nil && (b.URLs != nil || b.Backends != nil || route.NeedsPool()) {
			route.MaxConcurrent, route.Adaptive = c.ofBackend()
		}
		b.check(path, r)
		b.rejectJobKeys(path, "", r)
		read := func(value *int64, key, rule string, most int64) int64 {
			if value == nil {
				return 0
			}
			r.Check(*value >= 1 && *value <= most, path+"."+key, rule, *value)
			return *value
		}
		route.MaxWait = time.Duration(read(b.MaxWait, "max_wait", maxWaitRule, int64(maxMaxWait.Seconds()))) * time.Second
		route.MaxBodyBytes = read(b.MaxBody, "max_body", maxBodyRule, maxRouteBody)
		route.ResumeFor = time.Duration(min(max(b.ResumeFor, 0), int64(maxMaxWait.Seconds()))) * time.Second
		r.Check(int64(route.ResumeFor.Seconds()) == b.ResumeFor, path+".resume_for", resumeForRule, b.ResumeFor)
		route.TrustedProxies, route.UserHeader = joinProxies(b.Proxies), strings.TrimSpace(b.UserHeader)
		route.LocalBatches = b.Batches == batchesLocal
		r.Check(route.LocalBatches || b.Batches == "" || b.Batches == batchesProvider, path+".batches", batchesRule, b.Batches)
		route.Listen, route.Anonymous, route.PlainHTTP = strings.TrimSpace(b.Listen), b.Anonymous, b.API == apiHTTP
		r.Check(slices.Contains([]string{"", apiAuto, apiHTTP}, b.API), path+".api", apiRule, b.API)
		f.Routes[name] = route
	}
	f.checkServices("routes.", r)
}

func (f File) checkRoute(name string, route routing.Config, path string, r *Report) {
	if !routeName.MatchString(name) {
		r.AddError(path, badName(routeNameRule))
	}
	switch {
	case route.URL+route.URLs != "" && (&routing.Route{Config: route}).HasRegions():
		r.AddError(path, errRegionsOutsideBackends)
	case countTrue(route.URL != "", route.URLs != "", route.Backends != nil, route.Pool != "") > 1:
		r.AddError(path, errors.New("a route must have only one of url, urls, backends and pool"))
	case route.Pool != "":
		r.Check(job.ValidPoolID(route.Pool), path+".pool", job.PoolIDRule, route.Pool)
	case route.URLs != "":
		f.checkURLs(routing.New(name, route, 0).Backends, path+".urls", r)
	case route.Backends != nil:
		f.checkBackends(routing.New(name, route, 0).Backends, path, r)
	case route.NeedsPool() && visibleASCII.MatchString(route.URL):
		f.checkURLs(routing.New(name, route, 0).Backends, path+".url", r)
	default:
		f.checkRouteURL(route.URL, path+".url", r)
	}
	r.Check(route.MaxWait >= 0 && route.MaxWait <= maxMaxWait, path+".max_wait", maxWaitRule, route.MaxWait.Seconds())
	r.Check(route.ResumeFor >= 0 && route.ResumeFor <= maxMaxWait, path+".resume_for", resumeForRule, route.ResumeFor.Seconds())
	r.Check(route.MaxBodyBytes >= 0 && route.MaxBodyBytes <= maxRouteBody, path+".max_body", maxBodyRule, route.MaxBodyBytes)
	checkUsers(route.Users, path, r)
}

func countTrue(conditions ...bool) (n int) {
	for _, c := range conditions {
		if c {
			n++
		}
	}
	return n
}

func (f File) checkURLs(backends []routing.Backend, path string, r *Report) {
	for i, b := range backends {
		f.checkLocation(b, path, r)
		repeated := slices.ContainsFunc(backends[:i], func(other routing.Backend) bool { return other.Location() == b.Location() })
		r.Check(i != maxRouteURLs && !repeated, path, routeURLsRule, RedactURL(b.Location()))
	}
}

func (f File) checkRouteURL(text, path string, r *Report) {
	u, err := url.Parse(text)
	valid := err == nil && validURL(text) && job.ValidHost(u.Host) &&
		!strings.ContainsFunc(text, func(c rune) bool { return c == '?' || c <= ' ' || c > '~' })
	r.Check(valid, path, routeURLRule, RedactURL(text))
	valid = valid && r.checkHiddenPassword(path, text)
	r.Check(!valid || f.Rules.AllowsHost(u.Hostname()), path, "at a host in AQUIFER_ALLOWED_URL_DOMAINS", text)
}

// printRoutes writes the routes as comments of an environment file.
func (f File) printRoutes(b *strings.Builder) {
	if len(f.Routes) > 0 {
		b.WriteString("# Routes\n")
	}
	for name, r := range sorted(f.RouteTable()) {
		fmt.Fprintf(b, "#   %s: {%s, max_wait: %.0f, max_body: %d", name, formatBackends(r), r.MaxWait.Seconds(), r.MaxBodyBytes)
		if r.ResumeFor > 0 {
			fmt.Fprintf(b, ", resume_for: %.0f", r.ResumeFor.Seconds())
		}
		if r.LocalBatches {
			b.WriteString(", batches: " + batchesLocal)
		}
		if r.IsolateUsers != nil {
			fmt.Fprintf(b, ", isolate_users: %t", *r.IsolateUsers)
		}
		if len(r.Users) > 0 {
			b.WriteString(", users: " + formatUsers(r))
		}
		b.WriteString(formatService(r) + "}\n")
	}
}

// LogRoutes logs the effective limits of each route, and what the limits of hosts cover beside their jobs.
func (f File) LogRoutes(log *slog.Logger) {
	for name, r := range sorted(f.RouteTable()) {
		to := slog.String("url", r.URL)
		if r.Pool != "" {
			to = slog.String("backends", formatBackends(r))
		}
		log.Info("route", slog.String("name", name), to, slog.String("max_wait", r.MaxWait.String()), slog.Int64("max_body", r.MaxBodyBytes),
			slog.String("limits", formatTarget(f.Targets.For(routeHost(r)))))
		for _, host := range f.limitedHosts(r) {
			log.Info("the limits of a host also cover this route", "name", name, "host", host)
		}
	}
	hosts := 0
	for _, t := range f.Targets.Hosts {
		if t.HostWide != (pace.HostWide{}) {
			hosts++
		}
	}
	if hosts > 0 {
		log.Info("the limits under upstreams also cover POST /proxy", "hosts", hosts)
	}
}

// limitedHosts returns the hosts of a route's backends that have limits of their own.
func (f File) limitedHosts(r *routing.Route) (hosts []string) {
	for _, b := range r.Backends {
		host := job.Lane{Target: job.TargetOf(b.URL)}.Host()
		if f.Targets.For(host).HostWide != (pace.HostWide{}) && !slices.Contains(hosts, host) {
			hosts = append(hosts, host)
		}
	}
	return hosts
}

// formatBackends returns the keys that say where a route leads.
func formatBackends(r *routing.Route) string {
	switch {
	case r.Pool == "":
		return fmt.Sprintf("url: %q", r.URL)
	case r.Backends == nil:
		return fmt.Sprintf("pool: %q", r.Pool)
	}
	var entries []string
	if r.URLs == "" {
		for _, b := range r.Backends {
			entries = append(entries, formatBackend(b))
		}
		return "backends: [" + strings.Join(entries, ", ") + "]"
	}
	for _, b := range r.Backends {
		entries = append(entries, strconv.Quote(configuredURL(b)))
	}
	return fmt.Sprintf("urls: [%s], max_concurrent: %s", strings.Join(entries, ", "), concurrencyOf(r.Backends[0]))
}
