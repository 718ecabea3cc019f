package settings

import (
	"errors"
	"fmt"
	"math"
	"reflect"
	"slices"
	"strconv"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/internal/queue/targets"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// The limits of a target if the file sets none.
const defaultRPS, defaultMaxConcurrent = targets.DefaultRPS, targets.DefaultMaxConcurrent

// hostEntry is one entry under upstreams or targets.
type hostEntry struct {
	section, key string
	block        block
}

func (e hostEntry) path() string { return e.section + "." + RedactURL(e.key) }

// entries lists the entries of both sections in a fixed order.
func (d document) entries() (list []hostEntry) {
	for key, b := range sorted(d.Upstreams) {
		list = append(list, hostEntry{"upstreams", key, b})
	}
	for key, b := range sorted(d.Targets) {
		list = append(list, hostEntry{"targets", key, b})
	}
	return list
}

// setLimits computes the effective limits from the document. For a webhook receiver, the webhooks block takes precedence over the
// host's entry under upstreams, which takes precedence over the defaults.
func (f *File) setLimits(d document) {
	base := d.Defaults.applyTo(targets.Target{RPS: defaultRPS, MaxConcurrent: defaultMaxConcurrent, Timeout: f.AttemptTimeout})
	limits := func(blocks ...block) targets.Target {
		t, hasRPS := base, d.Defaults.RPS != nil
		for _, b := range blocks {
			t, hasRPS = b.applyTo(t), hasRPS || b.RPS != nil
		}
		if t.Adaptive && !hasRPS { // the default rate would keep the concurrency limit from ever mattering
			t.RPS = routeRPS
		}
		return t
	}
	receiver := func(host block) targets.Target {
		t := limits(host, d.Webhooks)
		t.Metering = pace.Metering{}
		t.Written.Cost = false
		if d.Webhooks.HoldWhileDown == nil { // the time in which a backend starts is no limit for a receiver
			t.HoldWhileDown = 0
		}
		t.Require2xx, t.MaxConcurrentPerTenant = false, 0
		t.AllowNon2xx = false
		if d.Webhooks.MaxRetries == nil {
			t.MaxRetries, t.HasMaxRetries = 0, false
		}
		return t
	}
	f.Targets = targets.Targets{Default: limits(), Hosts: map[string]targets.Target{}}
	f.Webhooks = targets.Targets{Default: receiver(block{}), Hosts: map[string]targets.Target{}}
	for _, e := range d.entries() {
		host, _ := hostPattern(e.key)
		t, own := limits(e.block), e.block.applyTo(targets.Target{}).Written
		t.HostWide = pace.HostWide(own)
		f.Targets.Hosts[host] = t
		f.Webhooks.Hosts[host] = receiver(e.block)
	}
	if len(d.Pools) > 0 {
		f.Targets.Pools = make(map[string]targets.Target, len(d.Pools))
	}
	for id, b := range d.Pools {
		f.Targets.Pools[id] = b.applyTo(targets.PoolDefaults(base))
	}
}

// applyTo returns t with the values that b sets.
func (b block) applyTo(t targets.Target) targets.Target {
	assign(&t.RPS, b.RPS)
	t.Written.RPS = t.Written.RPS || b.RPS != nil
	if c := b.MaxConcurrent; c != nil {
		t.MaxConcurrent, t.Adaptive = c.limit, c.auto
		t.Written.MaxConcurrent = *c != concurrency{routeMaxConcurrent, true} // a plain auto is no number
	}
	assign(&t.SlowStart, b.SlowStart)
	if s := b.Shared; s != nil {
		t.Shared = *s == sharedTrue
		t.PerNode = *s == sharedFalse
		t.Regional = *s == sharedRegion
	}
	assign(&t.Metering.CostPerMinute, b.CostPerMinute)
	t.Written.Cost = t.Metering.CostPerMinute > 0
	assign(&t.Metering.LearnLimits, b.LearnLimits)
	if b.Require2xx != nil {
		t.Require2xx = *b.Require2xx
		t.AllowNon2xx = !t.Require2xx
	}
	assign(&t.MaxConcurrentPerTenant, b.MaxConcurrentPerTenant)
	if b.MaxRetries != nil {
		t.MaxRetries, t.HasMaxRetries = *b.MaxRetries, true
	}
	if b.Timeout != nil {
		t.Timeout = clampedSeconds(*b.Timeout)
	}
	if b.HoldWhileDown != nil {
		t.HoldWhileDown, t.NoDefaultHold = clampedSeconds(*b.HoldWhileDown), *b.HoldWhileDown == 0
	}
	if b.ShareBy != nil {
		t.ShareByUse = *b.ShareBy == shareByUse
	}
	if b.HintScope != nil {
		t.TenantHints = *b.HintScope == hintScopeTenant
	}
	if b.Cost != nil {
		t.Metering.LLMTokens = *b.Cost == costLLMTokens
	}
	if b.Weights != nil {
		t.Metering.Weights = pace.NewWeights(b.Weights)
	}
	return t
}

// clampedSeconds converts a number of seconds. Clamping prevents an overflow from turning an invalid number into a valid duration.
func clampedSeconds(n int) time.Duration {
	return time.Duration(min(max(n, -1), math.MaxInt32)) * time.Second
}

// assign copies value to field unless value is nil.
func assign[T any](field, value *T) {
	if value != nil {
		*field = *value
	}
}

// check reports the invalid hosts and values outside the routes, each under its own path.
func (d document) check(r *Report) {
	d.Defaults.check("defaults", r)
	d.Webhooks.check("webhooks", r)
	if b := d.Webhooks; b.Cost != nil || b.CostPerMinute != nil || b.Weights != nil || b.LearnLimits != nil {
		r.AddError("webhooks", errors.New("tpm, cost, cost_per_minute, weights and learn_limits apply to targets only"))
	}
	d.Webhooks.rejectJobKeys("webhooks", "max_retries", r)
	first := map[string]string{} // the first key of each host
	for _, e := range d.entries() {
		host, valid := hostPattern(e.key)
		switch other, twice := first[host]; {
		case host == "*":
			r.AddError(e.path(), badName("a host; put the limits for all other hosts under defaults"))
		case !valid:
			r.AddError(e.path(), badName(hostRule))
		case twice:
			r.AddError(e.path(), badName(fmt.Sprintf("a different host from %q", RedactURL(other))))
		default:
			first[host] = e.key
		}
		if _, path := splitHostKey(e.key); valid && path != "" {
			r.Warnf(e.path(), "the path is ignored and the limits apply to all of %s; write the host alone", host)
		}
		e.block.check(e.path(), r)
	}
	for id, b := range sorted(d.Pools) {
		if !job.ValidPoolID(id) {
			r.AddError("pools."+id, badName(job.PoolIDRule))
		}
		b.check("pools."+id, r)
	}
}

// check reports the invalid values of the block, as the file spells them.
func (b block) check(path string, r *Report) {
	start := len(r.Problems)
	checkTarget(b.applyTo(targets.Target{RPS: defaultRPS, MaxConcurrent: defaultMaxConcurrent}), path, r)
	for i := start; i < len(r.Problems); i++ {
		switch p := &r.Problems[i]; p.Name { // applyTo has clamped these values
		case path + ".timeout":
			p.Value = strconv.Itoa(*b.Timeout)
		case path + ".hold_while_down":
			p.Value = strconv.Itoa(*b.HoldWhileDown)
		}
	}
	checkWord := func(key, rule string, value *string, words ...string) {
		if value != nil && !slices.Contains(words, *value) {
			r.Reject(path+"."+key, rule, *value)
		}
	}
	checkWord("share_by", shareByRule, b.ShareBy, shareByDispatch, shareByUse)
	checkWord("hint_scope", hintScopeRule, b.HintScope, hintScopeTarget, hintScopeTenant)
	checkWord("cost", costRule, b.Cost, costOfJob, costLLMTokens)
}

// rejectJobKeys reports the keys for jobs that the block sets, except for the one that is allowed in it.
func (b block) rejectJobKeys(path, allowed string, r *Report) {
	const rule = "unset, because it applies only to jobs; set it under upstreams, pools or defaults"
	eachKey(&b, &b, func(key string, value, _ reflect.Value) {
		if key != allowed && findKey(jobKeys, key).name != "" && !value.IsNil() {
			r.Reject(path+"."+key, rule, value.Elem())
		}
	})
}

func checkTargets(t targets.Targets, path string, r *Report) {
	checkTarget(t.Default, path+".Default", r)
	for host, target := range sorted(t.Hosts) {
		name := job.HostOf(host)
		r.Check(name == host, path+".Hosts", "keyed by job.HostOf, which returns "+strconv.Quote(name), host)
		checkTarget(target, path+"."+host, r)
	}
	for id, target := range sorted(t.Pools) {
		checkTarget(target, path+".Pools."+id, r)
	}
}

func checkTarget(t targets.Target, path string, r *Report) {
	r.Check(t.RPS >= minRPS && t.RPS <= maxRPS, path+".rps", rpsRule, t.RPS)
	r.Check(t.MaxConcurrent >= 1 && t.MaxConcurrent <= maxMaxConcurrent, path+".max_concurrent", maxConcurrentRule, t.MaxConcurrent)
	r.Check(t.Timeout >= 0 && t.Timeout <= MaxTimeout, path+".timeout", timeoutRule, t.Timeout.Seconds())
	r.Check(t.HoldWhileDown >= 0 && t.HoldWhileDown <= MaxTimeout, path+".hold_while_down", timeoutRule, t.HoldWhileDown.Seconds())
	r.Check(t.MaxRetries >= job.MinMaxRetries && t.MaxRetries <= job.MaxMaxRetries, path+".max_retries", maxRetriesRule, t.MaxRetries)
	perTenant := t.MaxConcurrentPerTenant
	r.Check(perTenant >= 0 && perTenant <= maxMaxConcurrent, path+".max_concurrent_per_tenant", perTenantRule, perTenant)
	budget, start := t.Metering.CostPerMinute, t.Metering.StartRPS
	r.Check(validBudget(budget), path+".cost_per_minute", costPerMinuteRule, budget)
	r.Check(start == 0 || start >= minRPS && start <= maxRPS, path+".StartRPS", "0 or "+rpsRule, start)
	for user, weight := range sorted(t.Metering.Weights.Map()) {
		r.Check(weight >= minWeight && weight <= maxWeight, path+".weights."+user, weightRule, weight)
	}
}

func validBudget(perMinute float64) bool {
	return perMinute == 0 || perMinute >= minCostPerMinute && perMinute <= maxCostPerMinute
}
