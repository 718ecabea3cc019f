// Package targets decides which limits apply to each target and each webhook receiver.
//
// A Policy combines the limits of the YAML file, the operators' overrides and the size of the cluster. The queues read it.
// A Service changes the Policy and then reconfigures the queues. The Service also backs the /targets routes, which show,
// pause and limit targets.
//
// A route with a single url shares its host's queue and limits, unless it has an API key, health_path, a Unix socket,
// dns+, ca_file or server_name. If such a route sets neither rps nor max_concurrent and inherits only one of them, the
// other has the default of jobs. The high defaults of a route cover its calls, also asynchronous ones, and the lines of
// batches. They cover plain jobs only at a known provider, or at a host that has reported its quota or paces each
// tenant itself.
//
// A starting node waits about a second for its peers' overrides before it starts its jobs, or up to 30 s if Valkey
// lists running nodes that it cannot reach. An override for one node replaces that node's share of a total, which no
// other node then takes. A loopback host is another server at each node, so each gets the whole limit of an override.
package targets

import (
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// Target holds the configured limits of one target or one webhook receiver.
type Target struct {
	RPS           float64       // requests per second
	MaxConcurrent int           // requests in flight
	Timeout       time.Duration // limit of one attempt; 0 means no limit
	SlowStart     bool          // ramp the rate up at the start, after an idle period and for each new tenant
	ShareByUse    bool          // balance tenants by the capacity that their requests use, not by the number of requests
	Shared        bool          // RPS, MaxConcurrent and the cost budget are totals, in which a missing node keeps its share
	Metering      pace.Metering // cost budget, weights and learned limits; ignored for webhook receivers
	TenantHints   bool          // a rate or concurrency hint limits only the tenant that received it
	Adaptive      bool          // find the least concurrency that gives full throughput; MaxConcurrent is the maximum
	HoldWhileDown time.Duration // how long work waits, without using retries, for a target that is down; for a receiver, the time of the default hold
	AdaptivePlain bool          // like Adaptive, but only for a route's plain calls, and only if the node may probe the target
	AwaitRestart  bool          // if HoldWhileDown is 0, work waits 30 s for a target that has responded before
	NoDefaultHold bool          // if HoldWhileDown is 0, queued work does not wait an hour for a host that is down

	// Without Shared, the Written limits are totals for the nodes that are reachable, unless the host is a loopback address.
	Written  Written
	PerNode  bool // shared: false, so no limit is a total
	Regional bool // shared: region, so each region has the totals

	// HostWide names the limits that the host's own entry sets. They also cover POST /proxy and the backends of pools.
	HostWide pace.HostWide
	// Jobs has the default limits that a route has raised, and that plain jobs keep.
	Jobs pace.JobLimits

	// These apply to jobs, but not to the calls of routes, the lines of batches or POST /proxy. A receiver takes only MaxRetries.
	MaxRetries             int  // the retries of work that sets none, or -1 for no limit; ignored without HasMaxRetries
	HasMaxRetries          bool // MaxRetries is set
	Require2xx             bool // retry any other status that would complete the job
	AllowNon2xx            bool // require_2xx is set to false, so a 3xx or 4xx completes a write too
	MaxConcurrentPerTenant int  // jobs of one tenant in flight; 0 means no limit
}

// Written says which limits of a Target the YAML file sets.
type Written struct{ RPS, MaxConcurrent, Cost bool }

// Backend is a backend that a route lists.
type Backend struct {
	URL    string
	Limits string // empty if it has none, and otherwise any text that identifies them
	// Only is set if it is the only backend, and its concurrency limit is also that of its pool.
	Only bool
}

// Targets holds the configured limits of all targets, or of all webhook receivers.
type Targets struct {
	Default Target
	Hosts   map[string]Target // by job.HostOf; a key such as *.example.com matches every subdomain
	Pools   map[string]Target // by pool ID; see PoolDefaults for other pools
	// Backends repeats the backends of the YAML file's routes, by pool ID. The node derives it.
	Backends map[string][]Backend
}

// For returns the limits for a URL's host[:port]: those of its own entry, else those of the longest matching wildcard,
// else Default.
func (t Targets) For(host string) Target {
	target, _ := t.lookup(host)
	return target
}

// lookup is like For, and also reports whether an entry matched.
func (t Targets) lookup(host string) (Target, bool) {
	if id, ok := job.PoolOfHost(host); ok {
		return t.lookupPool(id), true
	}
	if target, ok := MatchHost(t.Hosts, job.HostOf(host)); ok {
		return target, true
	}
	return t.Default, false
}

// Wildcard is the prefix of an entry that matches every subdomain of a name, at any depth, but not the name itself.
const Wildcard = "*."

// MatchHost returns the exact entry for a host, else the longest matching wildcard. The host has the form of job.HostOf.
func MatchHost[T any](entries map[string]T, host string) (T, bool) {
	entry, ok := entries[host]
	if ok || len(entries) == 0 {
		return entry, ok
	}
	var buf [256]byte // keeps the lookups free of allocations
	key := append(buf[:0], Wildcard...)
	for {
		_, domain, more := strings.Cut(host, ".")
		if !more {
			return entry, false
		}
		key = append(key[:len(Wildcard)], domain...)
		if entry, ok = entries[string(key)]; ok {
			return entry, true
		}
		host = domain
	}
}

// WithoutPort returns the host of host[:port]. An IPv6 address keeps its brackets.
func WithoutPort(hostPort string) string {
	if at := strings.LastIndexByte(hostPort, ':'); at > strings.LastIndexByte(hostPort, ']') {
		return hostPort[:at]
	}
	return hostPort
}
