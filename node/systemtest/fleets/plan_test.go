package fleets

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
)

var regionNames = []string{"ord", "iad", "ams"}

// regionOf returns the region of a node, a place or an idempotency key, whose names all begin with it.
func regionOf(name string) string { return name[:min(3, len(name))] }

// spec names a run. The seed draws the workload, and also the fleet and the faults if they are empty.
type spec struct {
	Seed   uint64
	Fleet  string // such as "gossip+copies 3,2 auto"
	Faults string // such as "kill ord-1 30 10; slow ord-2 35 20", or "none"
}

// String returns the arguments of make bench-fleets that repeat the run.
func (s spec) String() string {
	return fmt.Sprintf("SEEDS=%d FLEET='%s' FAULTS='%s'", s.Seed, s.Fleet, s.Faults)
}

// plan is a complete spec, parsed.
type plan struct {
	spec
	provider string
	copies   copyPlace
	failover bool // the regions share the first one's Valkey, and take each other's jobs
	regions  []string
	sizes    map[string]int // nodes by region, without those that join later
	site     string         // auto, fixed or spill
	faults   []*fault
}

// copyPlace is where the nodes keep the second copies of their jobs.
type copyPlace int

const (
	atHolder copyPlace = iota // the default
	inValkey
	nowhere
)

func newPlan(s spec) (plan, error) {
	p := plan{spec: s, sizes: make(map[string]int)}
	p.Fleet = cmp.Or(s.Fleet, drawFleet(s.Seed))
	if err := p.parseFleet(); err != nil {
		return p, fmt.Errorf("fleet %q: %w", p.Fleet, err)
	}
	if p.Faults = cmp.Or(s.Faults, p.drawFaults()); p.Faults == "none" {
		return p, nil
	}
	for line := range strings.SplitSeq(p.Faults, ";") {
		f, err := p.parseFault(line)
		if err != nil {
			return p, fmt.Errorf("fault %q: %w", line, err)
		}
		p.faults = append(p.faults, f)
	}
	return p, nil
}

// hasBacklog reports whether a backlog stands in the first region throughout the run.
func (p *plan) hasBacklog() bool { return p.Seed%3 == 0 }

func (p *plan) hasValkey() bool { return p.provider == "valkey" || p.copies == inValkey }

func (p *plan) replicated() bool { return p.copies != nowhere }

// valkeyRegion returns the region whose Valkey a node uses.
func (p *plan) valkeyRegion(m *member) string {
	if p.failover {
		return p.regions[0]
	}
	return m.region()
}

// loadedRegions returns the regions with clients. To save time, a further region without a fault only stands by.
func (p *plan) loadedRegions() []string {
	return filter(p.regions, func(region string) bool {
		return region == p.regions[0] || slices.ContainsFunc(p.faults, func(f *fault) bool { return f.touches(region) })
	})
}

func (p *plan) joins(region string) []*fault {
	return filter(p.faults, func(f *fault) bool { return f.kind == join && f.touches(region) })
}

// newNodes returns the faults that start a node with a new ID in a region.
func (p *plan) newNodes(region string) []*fault {
	return filter(p.faults, func(f *fault) bool { return (f.kind == join || f.newID) && f.touches(region) })
}

func (p *plan) parseFleet() error {
	var membership, sizes string
	if _, err := fmt.Sscan(p.Fleet, &membership, &sizes, &p.site); err != nil {
		return fmt.Errorf("want a membership, the regions' sizes and a site: %w", err)
	}
	var option string
	p.provider, option, _ = strings.Cut(membership, "+")
	switch option {
	case "":
	case "off":
		p.copies = nowhere
	case "copies", "failover":
		p.copies, p.failover = inValkey, option == "failover"
	default:
		return fmt.Errorf("the membership's option must be off, copies or failover, got %q", option)
	}
	if !oneOf(p.provider, "static", "gossip", "valkey") {
		return fmt.Errorf("the membership must be static, gossip or valkey, got %q", p.provider)
	}
	if !oneOf(p.site, "auto", "fixed", "spill") {
		return fmt.Errorf("the site must be auto, fixed or spill, got %q", p.site)
	}
	for i, text := range strings.Split(sizes, ",") {
		size, err := strconv.Atoi(text)
		if err != nil || size < 1 || i >= len(regionNames) {
			return fmt.Errorf("the sizes must be one to three positive numbers, got %q", sizes)
		}
		p.regions = append(p.regions, regionNames[i])
		p.sizes[regionNames[i]] = size
	}
	return nil
}

func (p *plan) parseFault(line string) (*fault, error) {
	f := new(fault)
	if _, err := fmt.Sscan(line, &f.kind, &f.place, &f.at, &f.lasts); err != nil {
		return nil, fmt.Errorf("want a kind, a place, a start and a length: %w", err)
	}
	if kind, ok := strings.CutSuffix(string(f.kind), newIDSuffix); ok && p.mayChangeID(faultKind(kind)) {
		f.kind, f.newID = faultKind(kind), true
	}
	places := p.regions
	switch {
	case slices.Contains(p.nodeFaults(), f.kind):
		places = p.nodePlaces()
	case slices.Contains(p.possibleDepartures(), f.kind) && p.departure() == nil:
		places = []string{p.lastRegion()}
	case !slices.Contains(p.regionFaults(), f.kind):
		return nil, fmt.Errorf("the kind must be one of %v in this fleet", slices.Concat(p.nodeFaults(), p.regionFaults()))
	}
	if !slices.Contains(places, f.place) {
		return nil, fmt.Errorf("the place must be one of %v", places)
	}
	return f, nil
}

// newIDSuffix follows the kind of a fault after which a machine with a new ID starts on the node's volume.
const newIDSuffix = "+new"

func (p *plan) mayChangeID(kind faultKind) bool {
	return p.provider != "static" && oneOf(kind, kill, restart)
}

// drawNewID sometimes adds newIDSuffix to a kind.
func (p *plan) drawNewID(r *rand.Rand, kind faultKind) faultKind {
	if p.mayChangeID(kind) && r.IntN(2) == 0 {
		return kind + newIDSuffix
	}
	return kind
}

// ownerSuffix follows a region's name in the place that stands for the node that owns its site when the fault begins.
const ownerSuffix = "-owner"

func nodeName(region string, index int) string { return fmt.Sprint(region, "-", index+1) }

func (p *plan) nodePlaces() (places []string) {
	for _, region := range p.regions {
		places = append(places, region+ownerSuffix)
		for i := range p.sizes[region] {
			places = append(places, nodeName(region, i))
		}
	}
	return places
}

// nodeFaults returns the faults that one node of this fleet can have.
func (p *plan) nodeFaults() []faultKind {
	kinds := []faultKind{kill, power, restart, freeze, unplug, isolate, oneWay, slow, egress, full, stall, reload}
	if p.provider != "static" {
		kinds = append(kinds, leave)
	}
	if p.replicated() {
		kinds = append(kinds, diskLosses...)
	}
	return kinds
}

// regionFaults returns the faults that one region of this fleet can have.
func (p *plan) regionFaults() []faultKind {
	kinds := []faultKind{rolling, backendsDown}
	if p.provider != "static" {
		kinds = append(kinds, join)
	}
	if p.hasValkey() && !p.failover {
		kinds = append(kinds, valkeyCut, valkeyEmpty)
	}
	if len(p.regions) > 1 {
		kinds = append(kinds, sever)
	}
	return kinds
}

func drawFleet(seed uint64) string {
	r := rand.New(rand.NewPCG(seed, 1))
	if drawsDeparture(seed) {
		return drawRegionalFleet(r)
	}
	sizes := []string{pick(r, "1", "2", "2", "2", "3", "3", "3", "4", "5")}
	for range pick(r, 0, 0, 0, 0, 1, 1, 2) {
		sizes = append(sizes, pick(r, "1", "1", "2", "2", "3")) // these get few faults, and even an idle node costs CPU time
	}
	membership := pick(r, "static", "gossip", "gossip", "gossip", "valkey") + pick(r, "", "", "", "", "+copies", "+off")
	return fmt.Sprint(membership, " ", strings.Join(sizes, ","), " ", pick(r, "auto", "fixed", "spill"))
}

func (p *plan) drawFaults() string {
	r := rand.New(rand.NewPCG(p.Seed, 2))
	if drawsDeparture(p.Seed) && p.possibleDepartures() != nil {
		return p.drawDeparture(r)
	}
	kinds := slices.Concat(p.nodeFaults(), p.regionFaults(), []faultKind{kill, restart}) // the two commonest count twice
	count, inTurn := 1+r.IntN(5), r.IntN(2) == 0
	if inTurn {
		count = pick(r, 1, 1, 2)
		kinds = filter(kinds, func(k faultKind) bool { return !slices.Contains(beyondOneMachine, k) })
		kinds = append(kinds, filter(p.nodeFaults(), func(k faultKind) bool { return slices.Contains(crashes, k) })...)
	}
	var lines []string
	at, ids, left := 15.0, rand.New(rand.NewPCG(p.Seed, 3)), maps.Clone(p.sizes)
	for range count {
		kind, lasts := pick(r, kinds...), pick(r, 1.0, 3, 3, 8, 8, 20, 20, 40, 70)
		place := pick(r, p.regions[0], p.regions[0], pick(r, p.regions...))
		kind = p.survivable(kind, left[place])
		if oneOf(kind, leave, destroy) {
			left[place]--
		}
		if slices.Contains(p.nodeFaults(), kind) {
			place = nodeName(place, r.IntN(p.sizes[place]))
		}
		if slices.Contains(crashes, kind) && r.IntN(3) == 0 {
			lasts = pick(r, 58.0, 63, 75, 100) // it returns during its takeover, or after it
		}
		lines = append(lines, fmt.Sprintf("%s %s %.1f %.0f", p.drawNewID(ids, kind), place, at+r.Float64(), lasts))
		if inTurn {
			at += leastLength(kind, lasts) + settleTime + 10
		} else {
			at += pick(r, 1.0, 4, 10, 20)
		}
	}
	return strings.Join(lines, "; ")
}

// survivable replaces the loss of a disk with a power cut if no node of the region could get its data back.
func (p *plan) survivable(kind faultKind, nodes int) faultKind {
	needsPeer := kind == destroy || p.copies == atHolder && slices.Contains(diskLosses, kind)
	if needsPeer && nodes < 2 {
		return power
	}
	return kind
}

func pick[T any](r *rand.Rand, from ...T) T { return from[r.IntN(len(from))] }
