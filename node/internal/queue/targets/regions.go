package targets

import (
	"context"
	"errors"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/wire/fleetwire"
	"github.com/aquifer-fleet/aquifer/node/internal/queue/lending"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/exchange"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// RegionPath is the route at which regions exchange their reports, once a second.
const RegionPath = "/internal/regions/senders"

const (
	exchangeTimeout = 2 * time.Second
	// respondingFor is how long after its last message a region lends, and keeps its part even if it is retired.
	respondingFor = 2500 * time.Millisecond
	// absentAfter is when a region that has never responded ranks last, so that it does not hold the only slot.
	absentAfter = 5 * time.Second
	// silentAfter is when any other region loses its part, except of Shared limits.
	silentAfter = time.Minute
)

// fleetTotals holds a region's Policy.fleetTotalOf for each entry of its file. It is not changed once built.
type fleetTotals struct {
	Targets  map[string]total `cbor:"1,keyasint"` // by lending.Key.Host, followed by its Part
	Webhooks map[string]total `cbor:"2,keyasint"`

	digest string // of the encoded fields above
}

func (f *fleetTotals) empty() bool { return f.Targets == nil }

func (f *fleetTotals) table(key lending.Key) map[string]total {
	if key.Receiver {
		return f.Webhooks
	}
	return f.Targets
}

// of returns the totals that the region applies to a key.
func (f *fleetTotals) of(key lending.Key) total {
	table := f.table(key)
	if key.Part != "" {
		return table[key.Host+" "+key.Part]
	}
	if sum, ok := MatchHost(table, job.HostOf(key.Host)); ok {
		return sum
	}
	return table[""]
}

// report is the request and the response of an exchange.
type report struct {
	Region  string   `cbor:"1,keyasint"`
	Members []string `cbor:"2,keyasint"` // the reachable ones, which may lend
	Relayed bool     `cbor:"4,keyasint"` // by a member of the receiver's cluster
	Digest  string   `cbor:"5,keyasint"` // of the region's totals

	TotalsV0130 *fleetTotals `cbor:"3,keyasint,omitempty"`
}

// regionState is what the node knows about another region.
type regionState struct {
	heard   time.Time // or when it was first listed
	members []string
	totals  *fleetTotals // nil until it has responded, and the table has them
}

// ownTotals returns the totals of this region. The caller holds d.mu.
func (d *Divider) ownTotals() *fleetTotals {
	p := d.Service.policy
	p.mu.RLock()
	defer p.mu.RUnlock()
	if d.own != nil && d.ownOf == p.changes {
		return d.own
	}
	all := &fleetTotals{Targets: map[string]total{}, Webhooks: map[string]total{}}
	d.own = &fleetTotals{}
	d.ownOf = p.changes
	for _, key := range p.entries() { // an entry without totals still hides a wildcard and the default
		sum := p.fleetTotalOf(key, p.entry(key))
		all.table(key)[strings.TrimSpace(key.Host+" "+key.Part)] = sum
		if sum != (total{}) {
			d.own = all
		}
	}
	d.own.digest = digestOf(d.own.encode())
	return d.own
}

// sendingRegions returns the other regions that have a part. The caller holds d.mu.
func (d *Divider) sendingRegions(now time.Time) (sending []region) {
	listed := d.Regions.PeerIDs()
	for _, name := range listed {
		d.state(name, now)
	}
	for _, name := range slices.Sorted(maps.Keys(d.others)) {
		r := d.others[name]
		silence := now.Sub(r.heard)
		switch {
		case silence >= silentAfter && !slices.Contains(listed, name):
			delete(d.others, name)
		case silence < respondingFor && r.totals != nil, !d.Retired(name):
			isAbsent := r.totals == nil && silence >= absentAfter
			sending = append(sending, region{
				name: name, before: name < d.Region && !isAbsent, silent: silence >= silentAfter,
				nodes: len(r.members), totals: r.totals,
			})
		}
	}
	return sending
}

// state returns the state of a region, which it creates if needed. The caller holds d.mu.
func (d *Divider) state(name string, now time.Time) *regionState {
	if d.others == nil {
		d.others = map[string]*regionState{}
	}
	if d.others[name] == nil {
		d.others[name] = &regionState{heard: now}
	}
	return d.others[name]
}

// report returns the report of this region, and publishes the totals that it names.
func (d *Divider) report() report {
	d.mu.Lock()
	defer d.mu.Unlock()
	own := d.ownTotals()
	own.publish(d.Table)
	return report{Region: d.Region, Members: append(slices.Collect(maps.Keys(d.members)), d.SelfID), Digest: own.digest}
}

func (d *Divider) hasTotals() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return !d.ownTotals().empty()
}

func (d *Divider) record(m report) {
	if m.Region == d.Region || m.Region == "" {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	r := d.state(m.Region, time.Now())
	r.heard = time.Now()
	r.members = m.Members
	if r.totals != nil && r.totals.digest == m.Digest {
		return
	}
	totals := m.totalsV0130()
	if totals == nil {
		totals = publishedTotals(d.Table, m.Digest)
	}
	if totals != nil && (r.totals == nil || r.totals.digest != totals.digest) {
		r.totals = totals
	}
}

// send sends a report to a region or a member.
func (d *Divider) send(ctx context.Context, peers exchange.Peers, id string, m report) (report, error) {
	response, err := exchange.Send(ctx, peers, id, RegionPath, m)
	if errors.Is(err, errors.ErrUnsupported) {
		return d.sendV0130(ctx, peers, id, m)
	}
	return response, err
}

func (d *Divider) exchangeTotals(ctx context.Context) {
	rounds := exchange.Rounds[struct{}]{
		Peers:   d.Regions,
		Enabled: d.hasTotals,
		Update: func(ctx context.Context, name string, _ *struct{}) {
			ctx, cancel := context.WithTimeout(ctx, exchangeTimeout)
			defer cancel()
			m, err := d.send(ctx, d.Regions, name, d.report())
			if err == nil {
				m.Region = name
				d.record(m)
			}
		},
	}
	_ = rounds.Run(ctx) // it always returns nil
}

// ServeHTTP serves RegionPath.
func (d *Divider) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	exchange.Serve(w, r, func(m report) (report, error) { return d.respond(r.Context(), m), nil })
}

// respond records a region's report, and returns that of this one. A region that this one does not list yet gets a part
// too. The other members cannot ask that region, so they get a copy of its report.
func (d *Divider) respond(ctx context.Context, m report) report {
	d.record(m)
	if !m.Relayed && !slices.Contains(d.Regions.PeerIDs(), m.Region) {
		ctx, cancel := context.WithTimeout(ctx, exchangeTimeout/4)
		defer cancel()
		m.Relayed = true
		exchange.AskAll(d.Members, func(id string) (report, error) { return d.send(ctx, d.Members, id, m) })
	}
	return d.report()
}

// Abroad is lending.Config.Abroad.
func (d *Divider) Abroad() map[string][]string {
	d.mu.Lock()
	defer d.mu.Unlock()
	lenders := map[string][]string{}
	for name, r := range d.others {
		if r.totals != nil && !r.totals.empty() && time.Since(r.heard) < respondingFor {
			lenders[name] = r.members
		}
	}
	return lenders
}

// Diagnose names the regions that have other numbers for a public address.
func (d *Divider) Diagnose(f *fleetwire.Findings) {
	p := d.Service.policy
	p.mu.RLock()
	defer p.mu.RUnlock()
	for _, r := range p.division.regions {
		if r.totals == nil {
			continue
		}
		differing := map[bool][]string{} // by whether the regions share them
		for _, key := range p.entries() {
			own, theirs := p.fleetTotalOf(key, p.entry(key)), r.totals.of(key)
			if own != (total{}) && theirs != (total{}) && own != theirs && !p.repeatsTarget(key) {
				shared := p.sharesWith(r.totals, key, own)
				differing[shared] = append(differing[shared], describe(key))
			}
		}
		report := func(names []string, result string) {
			if len(names) > 0 {
				f.Noticef("%s and %s have different limits for %s, so %s.",
					min(d.Region, r.name), max(d.Region, r.name), strings.Join(names, ", "), result)
			}
		}
		report(differing[true], "they share the lowest. If each region has a quota of its own, set `shared: region`")
		report(differing[false], "each region sends its own. The same numbers would be one total")
	}
}
