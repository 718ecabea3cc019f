package node

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/targets"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// The limits of a route's target if the file sets none. They are above what one program's burst needs, so that only the target's
// own limits delay a call.
const (
	routeStartRPS      = 10
	routeRPS           = 10_000
	routeMaxConcurrent = 4096
	// routeTimeout is the least default timeout. A model may take minutes to respond.
	routeTimeout = 10 * time.Minute
)

// host returns the route's target in the form of job.HostOf.
func (r Route) host() string { return job.Lane{Target: job.TargetOf(r.URL)}.Host() }

// setRouteLimits sets the limits of the routes' hosts. Each key comes from the first of these that sets it: a route to the
// host, the host's entry under upstreams, the file's defaults, and the defaults of routes. Targets and Routes must already be set.
func (c *Config) setRouteLimits(f targetsFile) (problems []Problem, warnings []Warning) {
	upstreams := make(map[string]hostEntry)
	for _, e := range f.entries() {
		pattern, _ := hostPattern(e.key)
		upstreams[pattern] = e
	}
	routes := make(map[string][]hostEntry) // by host
	for _, name := range slices.Sorted(maps.Keys(c.Routes)) {
		host, e := c.Routes[name].host(), hostEntry{section: "routes", key: name, block: f.Routes[name].block}
		for _, other := range append(slices.Clone(routes[host]), upstreams[host]) { // a route may differ from a wildcard
			problems = append(problems, e.conflicts(other, host)...)
		}
		routes[host] = append(routes[host], e)
	}
	for _, host := range slices.Sorted(maps.Keys(routes)) {
		upstream, _ := targets.MatchHost(upstreams, host)
		l := routeLimits{defaults: f.Defaults, upstream: upstream.block}
		for _, e := range routes[host] {
			l.route = l.route.or(e.block)
		}
		t := l.applyTo(c.Targets.For(host))
		c.Targets.Hosts[host] = t
		for _, e := range routes[host] {
			warnings = append(warnings, l.warnings(t, e.path())...)
			if named, ok := upstreams[strings.ToLower(e.key)]; ok && routes[strings.ToLower(e.key)] == nil {
				warnings = append(warnings, Warning{Name: named.path(), Text: fmt.Sprintf(
					"the name is read as a host, so these limits do not apply to the route to %s; move them to %s", host, e.path())})
			}
		}
	}
	return problems, warnings
}

// routeLimits holds the blocks that apply to the host of a route.
type routeLimits struct{ route, upstream, defaults block }

// applyTo returns t, which has the limits of upstream and defaults, with the route's limits and the defaults of routes.
func (l routeLimits) applyTo(t Target) Target {
	t = l.route.applyTo(t)
	set := l.route.or(l.upstream).or(l.defaults)
	if set.LearnLimits == nil {
		t.Metering.LearnLimits = true
	}
	if set.Timeout == nil && t.Timeout != 0 {
		t.Timeout = max(t.Timeout, routeTimeout)
	}
	// Under upstreams and defaults, one of the two keys leaves the other at the ordinary default.
	if l.route.RPS == nil && l.route.MaxConcurrent == nil && (set.RPS != nil || set.MaxConcurrent != nil) {
		return t
	}
	if set.RPS == nil {
		t.RPS, t.Metering.StartRPS = routeRPS, routeStartRPS
	}
	if set.MaxConcurrent == nil {
		t.MaxConcurrent = routeMaxConcurrent
	}
	return t
}

// warnings lists the limits of t that are stricter than a route's defaults although nobody wrote them for this host.
func (l routeLimits) warnings(t Target, path string) (list []Warning) {
	warn := func(inherited, fromDefaults bool, key string, value any) {
		source := "the default of hosts without a route, because the file sets only one of rps and max_concurrent"
		if fromDefaults {
			source = "the value under defaults"
		}
		if inherited {
			list = append(list, Warning{Name: path, Text: fmt.Sprintf("the route is limited to %s: %v, %s; set %[1]s in the route's entry", key, value, source)})
		}
	}
	own := l.route.or(l.upstream)
	warn(own.RPS == nil && t.RPS < routeRPS, l.defaults.RPS != nil, "rps", t.RPS)
	warn(own.MaxConcurrent == nil && t.MaxConcurrent < routeMaxConcurrent, l.defaults.MaxConcurrent != nil, "max_concurrent", t.MaxConcurrent)
	warn(own.Timeout == nil && t.Timeout > 0 && t.Timeout < routeTimeout, true, "timeout", t.Timeout.Seconds())
	return list
}

// eachKey calls visit with the name of each key of a block, and with the key's fields in a and b. An unset field is nil.
func eachKey(a, b *block, visit func(key string, a, b reflect.Value)) {
	for _, f := range reflect.VisibleFields(reflect.TypeFor[block]()) {
		if !f.Anonymous {
			visit(f.Tag.Get("yaml"), reflect.ValueOf(a).Elem().FieldByIndex(f.Index), reflect.ValueOf(b).Elem().FieldByIndex(f.Index))
		}
	}
}

// or returns b with the values of fallback for the keys that b does not set.
func (b block) or(fallback block) block {
	eachKey(&b, &fallback, func(_ string, own, other reflect.Value) {
		if own.IsNil() {
			own.Set(other)
		}
	})
	return b
}

// conflicts lists the keys to which two entries for one host give different values.
func (e hostEntry) conflicts(other hostEntry, host string) (list []Problem) {
	eachKey(&e.block, &other.block, func(key string, a, b reflect.Value) {
		if !a.IsNil() && !b.IsNil() && !reflect.DeepEqual(a.Interface(), b.Interface()) {
			list = append(list, Problem{
				Name: e.path() + "." + key, Value: fmt.Sprint(reflect.Indirect(a)),
				Rule: fmt.Sprintf("unset or %v as in %s, because both limit the host %s", reflect.Indirect(b), other.path(), host),
			})
		}
	})
	return list
}
