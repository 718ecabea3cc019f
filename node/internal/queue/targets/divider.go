package targets

import (
	"cmp"
	"context"
	"maps"
	"net/netip"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/internal/queue/lending"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/exchange"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fleetstate"
	"github.com/aquifer-fleet/aquifer/node/job"
)

const (
	divideInterval = 250 * time.Millisecond
	// memberGrace is how long a member keeps its share after a failed probe, which a busy machine can cause.
	memberGrace = 2 * time.Second
	// logDelay is how long the shares must have been stable before they are logged.
	logDelay = time.Second
)

// Divider keeps a Service informed of the members and the regions that divide the totals. Set its fields before Run.
type Divider struct {
	Service *Service
	SelfID  string
	Members exchange.Peers
	// Unreachable reports whether a member's latest probe has failed.
	Unreachable func(id string) bool
	// Joining, unless nil, reports whether the node still looks for its peers after its start.
	Joining func() bool
	// LookupIP is nil on a node that is alone.
	LookupIP func(ctx context.Context, host string) ([]netip.Addr, error)

	// Region is the node's region. Without one, the fields below are not used.
	Region  string
	Regions exchange.Peers
	Table   *fleetstate.Table
	// Retired reports whether another region is drained or taken over, and Drained whether this one is drained.
	Retired func(region string) bool
	Drained func() bool

	mu      sync.Mutex           // guards the fields below
	members map[string]time.Time // when each last responded
	others  map[string]*regionState
	own     *fleetTotals
	ownOf   int // the Policy.changes from which own was derived
}

// Run follows the members and the regions until ctx ends. It always returns nil.
func (d *Divider) Run(ctx context.Context) error {
	var running sync.WaitGroup
	defer running.Wait()
	if d.Region != "" {
		running.Go(func() { d.exchangeTotals(ctx) })
	}
	if d.LookupIP != nil {
		running.Go(func() { d.resolveNames(ctx) })
	}
	log := shareLog{policy: d.Service.policy}
	for range ctxtime.Rounds(ctx, divideInterval) {
		d.Update()
		log.update(time.Now())
	}
	return nil
}

// Update divides the totals anew if the members or the regions have changed. Calls must not overlap.
func (d *Divider) Update() {
	now := time.Now()
	next := d.division(now)
	isSettled := func(f formerSharers) bool { return !now.Before(f.until) }
	p := d.Service.policy
	p.mu.RLock()
	differs, settles := !reflect.DeepEqual(p.division, next), slices.ContainsFunc(p.former, isSettled)
	p.mu.RUnlock()
	if !differs && !settles {
		return
	}
	d.Service.change(func(p *Policy) {
		p.former = slices.DeleteFunc(p.former, isSettled)
		if differs {
			p.keepSharers(now)
			p.division = next
		}
	})
}

func (d *Divider) division(now time.Time) (next division) {
	next.joining = d.Joining != nil && d.Joining() // before the members, so that they are complete if it is false
	members := map[string]time.Time{}
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, id := range d.Members.PeerIDs() {
		seen := d.members[id]
		if !d.Unreachable(id) {
			seen = now
		}
		if now.Sub(seen) > memberGrace {
			continue
		}
		members[id] = seen
		if next.peers++; id < d.SelfID {
			next.rank++
		}
	}
	d.members = members
	if d.Region == "" {
		return next
	}
	if d.ownTotals().empty() { // nothing is exchanged, so every listed region has a part of a first total
		d.others = nil
	}
	next.drained = d.Drained()
	next.regions = d.sendingRegions(now)
	return next
}

func (d *Divider) resolveNames(ctx context.Context) {
	for range ctxtime.Rounds(ctx, divideInterval) {
		if d.Service.policy.addresses.resolve(ctx, d.LookupIP) {
			d.Service.change((*Policy).listPools)
		}
	}
}

// entries returns a key for each entry of the YAML file and for each override that is a total, in a fixed order. A key
// without a host stands for the default. The caller holds p.mu.
func (p *Policy) entries() (keys []lending.Key) {
	for _, host := range append(slices.Sorted(maps.Keys(p.targets.Hosts)), "") {
		keys = append(keys, lending.Key{Host: host})
	}
	for _, id := range slices.Sorted(maps.Keys(p.targets.Pools)) {
		keys = append(keys, totalKey(job.PoolHost(id)), lending.Key{Host: job.PoolHost(id), Part: lending.PartPublic})
	}
	keys = append(keys, p.overrideKeys()...)
	for _, host := range append(slices.Sorted(maps.Keys(p.webhooks.Hosts)), "") {
		keys = append(keys, lending.Key{Host: host, Receiver: true})
	}
	return keys
}

// repeatsTarget reports whether key is that of a receiver which has the totals of the target at its host. The caller
// holds p.mu.
func (p *Policy) repeatsTarget(key lending.Key) bool {
	target := lending.Key{Host: key.Host}
	return key.Receiver && p.totalOf(key, p.entry(key)) == p.totalOf(target, p.entry(target))
}

// describe names an entry for an operator.
func describe(key lending.Key) string {
	switch {
	case key.Part == lending.PartPublic:
		return "the public backends of " + key.Host
	case key.Part == lending.PartOverride:
		return "the override of " + key.Host
	case key.Receiver:
		return "webhooks to " + cmp.Or(key.Host, "any other host")
	}
	return cmp.Or(key.Host, "any other host")
}

// shareLog logs each total with the node's share, at the start and after each lasting change.
type shareLog struct {
	policy  *Policy
	changes int
	due     time.Time // zero if changes is logged
	logged  map[lending.Key][]any
}

func (l *shareLog) update(now time.Time) {
	p := l.policy
	p.mu.RLock()
	defer p.mu.RUnlock()
	if l.logged == nil || l.changes != p.changes {
		l.changes = p.changes
		l.due = now.Add(logDelay)
	}
	if l.logged == nil {
		l.logged = map[lending.Key][]any{}
	}
	if l.due.IsZero() || now.Before(l.due) {
		return
	}
	l.due = time.Time{}
	for _, key := range p.entries() {
		attrs := p.shareAttrs(key)
		if attrs != nil && !slices.Equal(attrs, l.logged[key]) {
			p.logger.Info("limit is a total", attrs...)
		}
		l.logged[key] = attrs
	}
}

// shareAttrs returns the totals of an entry and the node's share of each, or nil. The caller holds p.mu.
func (p *Policy) shareAttrs(key lending.Key) []any {
	t := p.entry(key)
	sum, terms := p.totalOf(key, t), p.termsAmong(p.sharers(), key)
	if sum == (total{}) || p.repeatsTarget(key) || p.nodes == 0 && t.Shared || sum.Backends != 0 && terms.Regions == 0 {
		return nil
	}
	sum = p.regionsOf(&p.division, key, t, sum).lowest
	t.Metering.CostPerMinute = sum.CostPerMinute
	own := pace.Settings{RPS: sum.RPS, MaxConcurrent: sum.MaxConcurrent, Metering: t.Metering, Parts: partsOf(terms)}.Own()
	attrs := []any{"of", describe(key), "regions", max(terms.Regions, 1), "nodes", max(terms.Nodes, 1)}
	if sum.RPS > 0 {
		attrs = append(attrs, "rps", sum.RPS, "rps_share", own.RPS)
	}
	if terms.Local.Scarce {
		own.MaxConcurrent = terms.Slots()
	}
	if sum.MaxConcurrent > 0 {
		attrs = append(attrs, "max_concurrent", sum.MaxConcurrent, "max_concurrent_share", own.MaxConcurrent)
	}
	if sum.CostPerMinute > 0 {
		attrs = append(attrs, "cost_per_minute", sum.CostPerMinute, "cost_per_minute_share", own.Metering.CostPerMinute)
	}
	return attrs
}
