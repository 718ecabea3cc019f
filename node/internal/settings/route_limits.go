package settings

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/provider/catalog"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/internal/queue/targets"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// The limits of a route's target if the file sets none. They are above what one program's burst needs, so that only the target's
// own limits delay a call.
const (
	routeStartRPS      = 10
	routeRPS           = targets.RouteRPS
	routeMaxConcurrent = pace.RouteMaxConcurrent
	// routeTimeout is the least default timeout. A model may take minutes to respond.
	routeTimeout = 10 * time.Minute
)

// setRouteLimits sets the limits of the routes' hosts. Each key comes from the first of these that sets it: a route to the
// host, the host's entry under upstreams, the file's defaults, and the defaults of routes. Targets and Routes must already be set.
func (f *File) setRouteLimits(d document, r *Report) {
	upstreams := d.entriesByPattern()
	for id, b := range d.Pools {
		upstreams[job.PoolHost(id)] = hostEntry{"pools", id, b}
	}
	byHost := make(map[string][]hostEntry)
	table := f.RouteTable()
	for name, route := range sorted(table) {
		host, e := routeHost(route), hostEntry{"routes", name, d.Routes[name].block}
		if route.Backends != nil {
			e.block.MaxConcurrent = nil // it limits each backend, and not their pool
			f.listBackends(route)
		}
		for _, other := range append(slices.Clone(byHost[host]), upstreams[host]) { // a route may differ from a wildcard
			e.checkConflicts(other, host, r)
		}
		byHost[host] = append(byHost[host], e)
	}
	for host, entries := range sorted(byHost) {
		upstream, _ := targets.MatchHost(upstreams, host)
		l := routeLimits{defaults: d.Defaults, upstream: upstream.block}
		for _, e := range entries {
			l.route = l.route.or(e.block)
			l.hasPort = l.hasPort || f.Routes[e.key].Listen != ""
		}
		if id, ok := job.PoolOfHost(host); ok {
			l.upstream = d.Pools[id]
			f.setPoolRouteLimits(id, l, table[id])
			continue
		}
		t := l.applyTo(f.Targets.For(host))
		// A provider's limits are far above the defaults.
		if _, isProvider := catalog.AtHost(targets.WithoutPort(host)); !isProvider {
			t.Jobs = l.jobLimits(t)
		}
		f.Targets.Hosts[host] = t
		for _, e := range entries {
			l.warnInherited(t, e.path(), r)
			if named, ok := upstreams[strings.ToLower(e.key)]; ok && byHost[strings.ToLower(e.key)] == nil {
				r.Warnf(named.path(), "the name is read as a host, so these limits do not apply to the route to %s; move them to %s", host, e.path())
			}
		}
	}
}

// listBackends adds the backends of a route to Targets, where their addresses decide which limits are totals.
func (f *File) listBackends(route *routing.Route) {
	for _, b := range route.Backends {
		if b.Regions != nil {
			continue
		}
		listed := targets.Backend{URL: b.URL}
		if b.MaxConcurrent > 0 || b.RPM > 0 || b.TPM > 0 {
			listed.Limits = fmt.Sprint(b.MaxConcurrent, b.RPM, b.TPM)
		}
		if f.Targets.Backends == nil {
			f.Targets.Backends = make(map[string][]targets.Backend)
		}
		f.Targets.Backends[route.Pool] = append(f.Targets.Backends[route.Pool], listed)
	}
}

// entriesByPattern returns the entries under upstreams by their host or wildcard.
func (d document) entriesByPattern() map[string]hostEntry {
	entries := make(map[string]hostEntry)
	for _, e := range d.entries() {
		pattern, _ := hostPattern(e.key)
		entries[pattern] = e
	}
	return entries
}

// setPoolRouteLimits sets the limits of a pool that has a route. l.upstream is its entry under pools, and lister the
// route that lists its backends, or nil.
//
// The pool does not learn limits from rate-limit headers by default, because each member reports its own. StartRPS imposes no ramp, but
// makes the queue inspect the calls, so that the queues of one tenant have one share.
func (f *File) setPoolRouteLimits(id string, l routeLimits, lister *routing.Route) {
	own := l.route.or(l.upstream)
	t := own.applyTo(targets.PoolDefaults(f.Targets.Default))
	t.AwaitRestart = l.awaitsRestart()
	if own.or(l.defaults).Timeout == nil && t.Timeout != 0 {
		t.Timeout = max(t.Timeout, routeTimeout)
	}
	if own.MaxConcurrent == nil {
		t.MaxConcurrent = routeMaxConcurrent
		// Each region keeps a slot of a backend, but they take turns at the slots of a pool.
		if slots := slotsOfOnlyServer(lister); slots > 0 && f.HasRegions {
			t.MaxConcurrent, t.Written.MaxConcurrent = slots, true
			f.Targets.Backends[id][0].Only = true
		}
	}
	t.Metering.StartRPS = maxRPS
	if f.Targets.Pools == nil {
		f.Targets.Pools = make(map[string]targets.Target)
	}
	f.Targets.Pools[id] = t
}

// slotsOfOnlyServer returns the max_concurrent of the backend of a route that lists one server, or else 0. route may be
// nil.
func slotsOfOnlyServer(route *routing.Route) int {
	if route == nil || len(route.Backends) != 1 || route.Backends[0].DNS || route.Backends[0].Regions != nil {
		return 0
	}
	return route.Backends[0].MaxConcurrent
}

// routeLimits holds the blocks that apply to the host of a route.
type routeLimits struct {
	route, upstream, defaults block
	hasPort                   bool // a route to the host has listen
}

func (l routeLimits) awaitsRestart() bool {
	return l.hasPort && l.route.or(l.upstream).or(l.defaults).HoldWhileDown == nil
}

// applyTo returns t, which has the limits of upstream and defaults, with the route's limits and the defaults of routes.
func (l routeLimits) applyTo(t targets.Target) targets.Target {
	t = l.route.applyTo(t)
	set := l.route.or(l.upstream).or(l.defaults)
	t.AdaptivePlain = l.hasPort && set.RPS == nil && set.MaxConcurrent == nil
	t.AwaitRestart = l.awaitsRestart()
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
	} else if !t.Metering.Enabled() {
		t.Metering.StartRPS = maxRPS // imposes no ramp, but makes the queue inspect the calls, so that they share the slots by time
	}
	return t
}

// jobLimits returns the defaults that the host would have if the route's entry stood under upstreams, and that t has
// raised.
func (l routeLimits) jobLimits(t targets.Target) (kept pace.JobLimits) {
	set := l.route.or(l.upstream).or(l.defaults)
	if set.RPS == nil && !t.Adaptive && t.RPS > defaultRPS {
		kept.RPS = defaultRPS
	}
	if set.MaxConcurrent == nil && t.MaxConcurrent > defaultMaxConcurrent {
		kept.MaxConcurrent = defaultMaxConcurrent
	}
	return kept
}

// warnInherited warns of the limits of t that are stricter than a route's defaults although nobody wrote them for this host.
func (l routeLimits) warnInherited(t targets.Target, path string, r *Report) {
	warn := func(inherited, fromDefaults bool, key string, value any) {
		source := "the default of hosts without a route, because the file sets only one of rps and max_concurrent"
		if fromDefaults {
			source = "the value under defaults"
		}
		if inherited {
			r.Warnf(path, "the route is limited to %s: %v, %s; set %[1]s in the route's entry", key, value, source)
		}
	}
	own := l.route.or(l.upstream)
	warn(own.RPS == nil && t.RPS < routeRPS, l.defaults.RPS != nil, "rps", t.RPS)
	warn(own.MaxConcurrent == nil && t.MaxConcurrent < routeMaxConcurrent, l.defaults.MaxConcurrent != nil, "max_concurrent", t.MaxConcurrent)
	warn(own.Timeout == nil && t.Timeout > 0 && t.Timeout < routeTimeout, true, "timeout", t.Timeout.Seconds())
}

// eachKey calls visit with the name of each key of a block, and with the key's fields in a and b. An unset field is nil.
func eachKey(a, b *block, visit func(key string, a, b reflect.Value)) {
	for f, v := range reflect.ValueOf(a).Elem().Fields() {
		visit(f.Tag.Get("yaml"), v, reflect.ValueOf(b).Elem().FieldByIndex(f.Index))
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

// checkConflicts reports the keys to which two entries for one host give different values.
func (e hostEntry) checkConflicts(other hostEntry, host string, r *Report) {
	eachKey(&e.block, &other.block, func(key string, a, b reflect.Value) {
		if !a.IsNil() && !b.IsNil() && !reflect.DeepEqual(a.Interface(), b.Interface()) {
			rule := fmt.Sprintf("unset or %v as in %s, because both limit the host %s", reflect.Indirect(b), other.path(), host)
			r.Reject(e.path()+"."+key, rule, reflect.Indirect(a))
		}
	})
}
