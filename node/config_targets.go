package node

import (
	"fmt"
	"maps"
	"math"
	"os"
	"slices"
	"strconv"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/targets"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/pace"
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

// forPolicy converts t to the type that a targets.Policy uses.
func (t Targets) forPolicy() targets.Targets {
	hosts := make(map[string]targets.Target, len(t.Hosts))
	for host, target := range t.Hosts {
		hosts[host] = targets.Target(target)
	}
	pools := make(map[string]targets.Target, len(t.Pools))
	for id, target := range t.Pools {
		pools[id] = targets.Target(target)
	}
	return targets.Targets{Default: targets.Target(t.Default), Hosts: hosts, Pools: pools}
}

// targetsFile is the YAML file.
type targetsFile struct {
	Defaults  block                 `yaml:"defaults"`
	Upstreams map[string]block      `yaml:"upstreams"` // by host, wildcard or URL
	Targets   map[string]block      `yaml:"targets"`   // another name for upstreams
	Webhooks  block                 `yaml:"webhooks"`
	Pools     map[string]block      `yaml:"pools"` // by pool ID
	Routes    map[string]routeBlock `yaml:"routes"`

	warnings []Warning // about ambiguous values
}

// hostEntry is one entry under upstreams or targets.
type hostEntry struct {
	section, key string
	block        block
}

func (e hostEntry) path() string { return e.section + "." + shownURL(e.key) }

// entries lists the entries of both sections in a fixed order.
func (f targetsFile) entries() []hostEntry {
	var list []hostEntry
	add := func(section string, blocks map[string]block) {
		for _, key := range slices.Sorted(maps.Keys(blocks)) {
			list = append(list, hostEntry{section: section, key: key, block: blocks[key]})
		}
	}
	add("upstreams", f.Upstreams)
	add("targets", f.Targets)
	return list
}

// block is one set of limits in the YAML file. A nil field inherits its value from the defaults.
type block struct {
	RPS           *float64 `yaml:"rps"`
	MaxConcurrent *int     `yaml:"max_concurrent"`
	Timeout       *int     `yaml:"timeout"`
	SlowStart     *bool    `yaml:"slow_start"`
	ShareBy       *string  `yaml:"share_by"`
	Shared        *bool    `yaml:"shared"`
	HintScope     *string  `yaml:"hint_scope"`
	costBlock     `yaml:",inline"`
}

// Bounds of the values in the file, and the defaults where it sets none.
const (
	defaultRPS, minRPS, maxRPS             = 2, 0.001, 1_000_000_000
	defaultMaxConcurrent, maxMaxConcurrent = 1, 65_536
	maxTimeout                             = 24 * time.Hour
)

// readTargets reads the YAML file, if there is one, and sets Targets and Webhooks.
func (c *Config) readTargets() ([]Problem, []Warning) {
	var data []byte
	if c.ConfigPath != "" {
		var err error
		if data, err = os.ReadFile(c.ConfigPath); err != nil {
			return []Problem{{Name: "CONFIG_PATH", Err: err}}, nil
		}
	}
	f, problems, err := decodeTargets(data)
	if err != nil {
		return []Problem{{Name: "CONFIG_PATH", Err: fmt.Errorf("%s: %w", c.ConfigPath, err)}}, nil
	}
	c.Targets, c.Webhooks = f.resolve(c.AttemptTimeout())
	undecoded := problems
	routeProblems, routeWarnings := c.readRoutes(f)
	for _, p := range append(f.problems(), routeProblems...) { // a value that could not be decoded is zero here, and already reported
		if !slices.ContainsFunc(undecoded, func(reported Problem) bool { return reported.Name == p.Name }) {
			problems = append(problems, p)
		}
	}
	warnings := slices.Concat(f.warnings, f.ignoredPaths(), routeWarnings)
	for i := range problems {
		problems[i].Name += " in " + c.ConfigPath
	}
	for i := range warnings {
		warnings[i].Name += " in " + c.ConfigPath
	}
	return problems, warnings
}

// ignoredPaths warns of each entry whose URL has a path.
func (f targetsFile) ignoredPaths() []Warning {
	var list []Warning
	for _, e := range f.entries() {
		host, valid := hostPattern(e.key)
		if _, path := splitHostKey(e.key); valid && path != "" {
			list = append(list, Warning{Name: e.path(), Text: "the path is ignored and the limits apply to all of " + host + "; write the host alone"})
		}
	}
	return list
}

// resolve computes the effective limits from the file. For a webhook receiver, the webhooks block takes precedence over the
// host's entry under upstreams, which takes precedence over the defaults.
func (f targetsFile) resolve(timeout time.Duration) (upstreams, webhooks Targets) {
	base := f.Defaults.applyTo(Target{RPS: defaultRPS, MaxConcurrent: defaultMaxConcurrent, Timeout: timeout})
	upstreams = Targets{Default: base, Hosts: map[string]Target{}, Pools: f.resolvePools(base)}
	receiver := func(t Target) Target {
		t.Metering = pace.Metering{}
		return f.Webhooks.applyTo(t)
	}
	webhooks = Targets{Default: receiver(base), Hosts: map[string]Target{}}
	for _, e := range f.entries() {
		host, _ := hostPattern(e.key)
		upstreams.Hosts[host] = e.block.applyTo(base)
		webhooks.Hosts[host] = receiver(upstreams.Hosts[host])
	}
	return upstreams, webhooks
}

// applyTo returns t with the values that b sets.
func (b block) applyTo(t Target) Target {
	if b.RPS != nil {
		t.RPS = *b.RPS
	}
	if b.MaxConcurrent != nil {
		t.MaxConcurrent = *b.MaxConcurrent
	}
	if b.Timeout != nil {
		// Clamping prevents an overflow from turning an invalid number into a valid duration.
		t.Timeout = time.Duration(min(max(*b.Timeout, -1), math.MaxInt32)) * time.Second
	}
	if b.SlowStart != nil {
		t.SlowStart = *b.SlowStart
	}
	if b.ShareBy != nil {
		t.ShareByUse = *b.ShareBy == shareByUse
	}
	if b.Shared != nil {
		t.Shared = *b.Shared
	}
	if b.HintScope != nil {
		t.TenantHints = *b.HintScope == hintScopeTenant
	}
	t.Metering = b.costBlock.applyTo(t.Metering)
	return t
}

// problems lists the invalid values of the block, as the file spells them.
func (b block) problems(path string) []Problem {
	list := targetProblems(b.applyTo(Target{RPS: defaultRPS, MaxConcurrent: defaultMaxConcurrent}), path)
	if by := b.ShareBy; by != nil && *by != shareByUse && *by != shareByDispatch {
		list = append(list, Problem{Name: path + ".share_by", Rule: shareByRule, Value: *by})
	}
	if scope := b.HintScope; scope != nil && *scope != hintScopeTarget && *scope != hintScopeTenant {
		list = append(list, Problem{Name: path + ".hint_scope", Rule: hintScopeRule, Value: *scope})
	}
	for i := range list {
		if list[i].Name == path+".timeout" {
			list[i].Value = strconv.Itoa(*b.Timeout) // applyTo has clamped the value
		}
	}
	return append(list, b.costBlock.problems(path)...)
}

// problems lists the invalid hosts and values of the whole file, each under its own path.
func (f targetsFile) problems() []Problem {
	list := append(f.Defaults.problems("defaults"), f.Webhooks.problems("webhooks")...)
	first := map[string]string{} // the first key of each host
	for _, e := range f.entries() {
		host, valid := hostPattern(e.key)
		switch other, twice := first[host]; {
		case host == "*":
			list = append(list, Problem{Name: e.path(), Err: badName("a host; put the limits for all other hosts under defaults")})
		case !valid:
			list = append(list, Problem{Name: e.path(), Err: badName(hostRule)})
		case twice:
			list = append(list, Problem{Name: e.path(), Err: badName(fmt.Sprintf("a different host from %q", shownURL(other)))})
		default:
			first[host] = e.key
		}
		list = append(list, e.block.problems(e.path())...)
	}
	return append(list, f.poolProblems()...)
}

// targetsProblems validates limits that may have been set in code and not read from a file.
func targetsProblems(t Targets, path string) []Problem {
	list := targetProblems(t.Default, path+".Default")
	for _, host := range slices.Sorted(maps.Keys(t.Hosts)) {
		if name := job.HostOf(host); name != host {
			list = append(list, Problem{Name: path + ".Hosts", Rule: "keyed by job.HostOf, which returns " + strconv.Quote(name), Value: host})
		}
		list = append(list, targetProblems(t.Hosts[host], path+"."+host)...)
	}
	for _, id := range slices.Sorted(maps.Keys(t.Pools)) {
		list = append(list, targetProblems(t.Pools[id], path+".Pools."+id)...)
	}
	return list
}

func targetProblems(t Target, path string) []Problem {
	var list []Problem
	check := func(ok bool, name, rule string, value any) {
		if !ok {
			list = append(list, Problem{Name: path + "." + name, Rule: rule, Value: fmt.Sprint(value)})
		}
	}
	check(t.RPS >= minRPS && t.RPS <= maxRPS, "rps", rpsRule(), t.RPS)
	check(t.MaxConcurrent >= 1 && t.MaxConcurrent <= maxMaxConcurrent, "max_concurrent", maxConcurrentRule(), t.MaxConcurrent)
	check(t.Timeout >= 0 && t.Timeout <= maxTimeout, "timeout", timeoutRule(), t.Timeout.Seconds())
	return append(list, meteringProblems(t.Metering, path)...)
}

// Rules and values of the YAML file, as error messages quote them.
const (
	hostRule    = `a host, host:port, URL or wildcard such as "*.example.com", in ASCII and without credentials`
	shareByRule = shareByDispatch + " or " + shareByUse

	shareByDispatch = "dispatch" // each request counts the same
	shareByUse      = "use"      // a request counts by its share of the target's rate or concurrency

	hintScopeTarget, hintScopeTenant = "target", "tenant"
	hintScopeRule                    = hintScopeTarget + " or " + hintScopeTenant
)

func rpsRule() string           { return fmt.Sprintf("a number from %v to %d", minRPS, maxRPS) }
func maxConcurrentRule() string { return fmt.Sprintf("a whole number, 1 to %d", maxMaxConcurrent) }
func timeoutRule() string       { return fmt.Sprintf("whole seconds from 0 to %.0f", maxTimeout.Seconds()) }
