package node

import (
	"fmt"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/internal/queue/targets"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
	"github.com/aquifer-fleet/aquifer/node/internal/settings"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// Target holds the configured limits of one target or one webhook receiver.
type Target struct {
	RPS           float64       // requests per second
	MaxConcurrent int           // requests in flight
	Timeout       time.Duration // limit of one attempt; 0 means no limit
	SlowStart     bool          // ramp the rate up at the start, after an idle period and for each new tenant
	ShareByUse    bool          // balance tenants by the capacity that their requests use, not by the number of requests
	Shared        bool          // RPS, MaxConcurrent and the cost budget apply to all nodes of the cluster together
	Metering      pace.Metering // cost budget, weights and learned limits; ignored for webhook receivers
	TenantHints   bool          // a rate or concurrency hint limits only the tenant that received it
	Adaptive      bool          // find the least concurrency that gives full throughput; MaxConcurrent is the maximum
	HoldWhileDown time.Duration // how long work waits, without using retries, for a target that is down; for a receiver, the time of the default hold
	AdaptivePlain bool          // like Adaptive, but only for a route's plain calls, and only if the node may probe the target
	AwaitRestart  bool          // if HoldWhileDown is 0, work waits 30 s for a target that has responded before
	NoDefaultHold bool          // if HoldWhileDown is 0, queued work does not wait an hour for a host that is down

	// These apply to jobs, but not to the calls of routes, the lines of batches or POST /proxy. A receiver takes only MaxRetries.
	MaxRetries             int  // the retries of work that sets none, or -1 for no limit; ignored without HasMaxRetries
	HasMaxRetries          bool // MaxRetries is set
	Require2xx             bool // retry any other status that would complete the job
	AllowNon2xx            bool // require_2xx is set to false, so a 3xx or 4xx completes a write too
	MaxConcurrentPerTenant int  // jobs of one tenant in flight; 0 means no limit
}

// Targets holds the configured limits of all targets, or of all webhook receivers.
type Targets struct {
	Default Target
	Hosts   map[string]Target // by job.HostOf; a key such as *.example.com matches every subdomain
	// Pools holds the limits of pools, by pool ID. A pool without an entry inherits all of Default but RPS and MaxConcurrent.
	// Webhook receivers ignore Pools.
	Pools map[string]Target
}

// For returns the limits for a URL's host[:port]: those of its own entry, else those of the longest matching wildcard,
// else Default.
func (t Targets) For(host string) Target {
	if target, ok := targets.MatchHost(t.Hosts, job.HostOf(host)); ok {
		return target
	}
	return t.Default
}

// ParseRate converts a rate as the YAML file accepts it, such as 5 or 300/min, to requests a second.
func ParseRate(text string) (float64, error) {
	rps, ok := settings.ParseRPS(text)
	if !ok {
		return 0, fmt.Errorf("must be a number of requests a second or a rate such as 300/min, got %q", text)
	}
	return rps, nil
}

// Route is a named route. The node sends each request to /via/NAME/PATH on to URL/PATH. See docs/guides/routes.md.
type Route struct {
	URL          string        // absolute http or https URL, which may have a path; or "unix:" and the path of a socket
	MaxWait      time.Duration // longest wait for a permit; 0 means 5 minutes
	MaxBodyBytes int64         // largest request body; 0 means 32 MiB, or Config.MaxBodyBytes if that is larger or below 1 MiB
	ResumeFor    time.Duration // how long a call outlives a hang-up of its client; 0 cancels it at once
	LocalBatches bool          // the node serves OpenAI's Files and Batches API itself; see docs/guides/batches.md

	// A route has one of URL, URLs, Backends and Pool. See docs/guides/inference.md and pools.md.
	URLs          string // base URLs of several backends, separated by spaces; they form a pool with the name of the route
	Pool          string // ID of a pool whose members register themselves
	MaxConcurrent int    // calls in flight at each of URLs; 0 means that the node finds the limit
	Adaptive      bool   // find the limit of each of URLs, up to MaxConcurrent

	// Backends is the long form of URLs. It is a pointer so that Route is comparable. See docs/guides/backends.md.
	Backends *[]Backend

	// IsolateUsers, on a route whose backends have API keys, limits a user token to running models and to its own objects.
	// nil does so too, but spares API tokens, other APIs and objects without an owner. See docs/operate/security.md.
	IsolateUsers *bool
	// Users holds limits by user ID. The entry "*" applies to each user separately. It is a pointer so that Route is comparable.
	Users *map[string]UserLimits

	// Listen is an address, such as "127.0.0.1:3000", at which every path belongs to the route. See docs/guides/web-service.md.
	Listen string
	// TrustedProxies lists the addresses and CIDR ranges, separated by spaces, whose X-Forwarded-For counts at Listen. The default is
	// loopback, and "none" trusts no address.
	TrustedProxies string `json:",omitempty"`
	// UserHeader is the header in which a trusted proxy names the user. It needs Anonymous.
	UserHeader string `json:",omitempty"`
	// Anonymous admits clients without a token at Listen. Such a route cannot have API keys.
	Anonymous bool
	// PlainHTTP is api: http, and means that no call of the route is a model call.
	PlainHTTP bool
	// HealthPath is a path, such as "/healthz", for which each backend answers a GET cheaply. The node checks it regularly.
	// See docs/guides/health-checks.md.
	HealthPath string `json:",omitempty"`
	// Sticky keeps each user with one backend while that is healthy.
	Sticky bool `json:",omitempty"`
	// Replay resumes the WebSockets and streamed responses at Listen whose clients ask for it. See docs/guides/websockets.md and
	// streamed-answers.md.
	Replay bool `json:",omitempty"`
	// LoginCookie is the name of the cookie that tells apart the users of those sessions. It needs Replay. Prefer LoginPath.
	LoginCookie string `json:",omitempty"`
	// LoginPath is a page of the site, such as "/api/me", that returns the user of a named session as JSON. It needs Replay and LoginField.
	LoginPath string `json:",omitempty"`
	// LoginField is the field of that page with the user's ID, such as "id" or "user.id".
	LoginField string `json:",omitempty"`
	// CA holds certificates in PEM, which replace the system's roots for the route's https backends.
	CA string `json:",omitempty"`
	// ServerName is the name in those backends' certificates, if that is not the host of their URLs.
	ServerName string `json:",omitempty"`
}

// UserLimits holds the limits of one user on a Route. A nil field is inherited from the entry "*", and 0 means no limit.
type UserLimits struct {
	MaxConcurrent *int     // calls in flight
	TPM           *float64 // tokens a minute
	TokensPerDay  *int64   // tokens in a UTC day
}

const (
	maxTimeout       = settings.MaxTimeout
	defaultRouteBody = routing.DefaultMaxBody
)

// routeBodyBytes returns the default max_body of a route.
func (c *Config) routeBodyBytes() int64 {
	if c.MaxBodyBytes < 1<<20 { // a value below the setting's default is a deliberate limit, or 0 for none
		return c.MaxBodyBytes
	}
	return max(c.MaxBodyBytes, defaultRouteBody)
}

// viaRoutes returns the routes with their defaults applied.
func (c *Config) viaRoutes() routing.Table { return c.file().RouteTable() }

// file returns the part of c that the YAML file configures.
func (c *Config) file() settings.File {
	return settings.File{
		Targets: c.Targets.forPolicy(), Webhooks: c.Webhooks.forPolicy(),
		Routes: convertValues(c.Routes, Route.forRouting), HasRegions: c.Regions.enabled(), Region: c.Regions.Self,
		AttemptTimeout: c.AttemptTimeout(), RouteBodyBytes: c.routeBodyBytes(), Rules: c.jobRules(), Environment: c.environment,
		NoWebSockets: !c.WebSocket.Enabled,
	}
}

// readFile reads the YAML file, if there is one, and sets Targets, Webhooks and Routes.
// It reports whether the file is blank.
func (c *Config) readFile(r *settings.Report) (blank bool) {
	f := c.file()
	f.Read(c.ConfigPath, r)
	c.Targets, c.Webhooks = targetsOf(f.Targets), targetsOf(f.Webhooks)
	c.Routes = convertValues(f.Routes, routeOf)
	c.checkBackendKeys(r)
	c.warnOfUnknownUsers(r)
	return f.Blank
}

// forPolicy converts t to the type that a targets.Policy uses. targetsOf converts it back.
func (t Targets) forPolicy() targets.Targets {
	convert := func(t Target) targets.Target { return targets.Target(t) }
	return targets.Targets{Default: convert(t.Default), Hosts: convertValues(t.Hosts, convert), Pools: convertValues(t.Pools, convert)}
}

func targetsOf(t targets.Targets) Targets {
	convert := func(t targets.Target) Target { return Target(t) }
	return Targets{Default: convert(t.Default), Hosts: convertValues(t.Hosts, convert), Pools: convertValues(t.Pools, convert)}
}

func convertValues[A, B any](m map[string]A, convert func(A) B) map[string]B {
	if m == nil {
		return nil
	}
	converted := make(map[string]B, len(m))
	for key, value := range m {
		converted[key] = convert(value)
	}
	return converted
}
