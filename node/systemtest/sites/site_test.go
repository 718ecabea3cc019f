package sites

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"
)

// Costs, pauses and patience are in seconds.
const (
	minimumCost    = 0.001            // what any request costs a worker
	personPatience = 12 * time.Second // for a whole page
	sdkTries       = 3
)

// resource is what a request spends its time on.
type resource int

const (
	worker resource = iota
	database
	dependency
	noResource // a long poll, or a file that nginx serves
)

func (r resource) String() string {
	return [...]string{"worker", "database", "dependency", "nothing"}[r]
}

// usage has a share of each resource's capacity.
type usage [noResource]float64

func (u *usage) add(v usage, times float64) {
	for i := range u {
		u[i] += v[i] * times
	}
}

func (u *usage) busiest() float64 { return slices.Max(u[:]) }

// overflow is what a service does with more open requests than it has room for.
type overflow string

const (
	queues   overflow = "queues"
	sends500 overflow = "500"
	sends503 overflow = "503"
	crashes  overflow = "crash"
)

// site is a service with its clients. Playing it does not change it.
type site struct {
	traits
	capacity      [noResource]int
	async         bool // a request frees its worker while it waits for the database or the dependency
	nginx         bool // serves the assets, and outlives a crash
	cachedHome    bool // nginx also serves /, and thus the node's probe
	overflow      overflow
	maxOpen       int
	stopsAtHangUp bool
	cdn           bool        // all requests come from one address, which never hangs up
	templates     []*template // the first is the home page
	asset         *template
	assetsPerPage int
	groups        []*group
}

// template is a family of URLs with log-normal costs.
type template struct {
	pattern  string // a method, a path and perhaps a body
	resource resource
	cost     float64 // the mean
	spread   float64 // the standard deviation of the logarithm
}

// meanWait returns how long a client of the group waits on an idle service, until it has a response or gives up.
func (t *template) meanWait(g *group) float64 {
	if !g.impatient {
		return t.cost
	}
	normalCDF := func(x float64) float64 { return math.Erfc(-x/math.Sqrt2) / 2 }
	z := math.Log(g.patience/t.cost)/t.spread + t.spread/2
	return t.cost*normalCDF(z-t.spread) + g.patience*normalCDF(-z)
}

type clientKind string

const (
	regulars clientKind = "regulars"
	visitors clientKind = "visitors"
	office   clientKind = "office" // people at one address
	scripts  clientKind = "scripts"
	sdks     clientKind = "sdks"
	polls    clientKind = "polls"
	crawlers clientKind = "crawlers"
	viewers  clientKind = "viewers" // of films
)

// group is the clients of one kind.
type group struct {
	kind      clientKind
	surge     bool      // the group arrives after the others
	size      float64   // tasks a second for visitors, viewers, SDKs and crawlers; otherwise members
	addresses int       // 0 gives each user a new one
	visits    int       // tasks of each visitor or crawler
	pause     float64   // between a user's tasks
	patience  float64   // for each try
	impatient bool      // often gives up even on an idle service
	browser   bool      // sends a browser's headers
	cookies   bool      // keeps the service's cookie
	mix       []float64 // the share of each template
}

func (g *group) is(kinds ...clientKind) bool { return slices.Contains(kinds, g.kind) }
func (g *group) isPeople() bool              { return g.is(regulars, office, visitors) }
func (g *group) members() int                { return int(math.Ceil(g.size)) }

func (g *group) String() string {
	if g.surge {
		return "more_" + string(g.kind)
	}
	return string(g.kind)
}

// users returns among how many users the group's demand is divided. Crawlers count as one, and so does an office without cookies,
// because nothing distinguishes its people.
func (g *group) users() float64 {
	switch {
	case g.is(crawlers), g.is(office) && !g.cookies:
		return 1
	case g.is(visitors, viewers):
		return g.size / float64(g.visits) * personPatience.Seconds() // those who are present at once
	case g.addresses > 0:
		return float64(g.addresses)
	}
	return float64(g.members())
}

// usageOf returns the usage of one such request a second.
func (s *site) usageOf(r resource, cost float64) (u usage) {
	if r == noResource {
		return u
	}
	u[worker] = cost / float64(s.capacity[worker])
	if s.async {
		u[worker] = minimumCost / float64(s.capacity[worker])
	}
	u[r] = cost / float64(s.capacity[r])
	return u
}

// taskRate returns the tasks a second that a group would start if nothing waited.
func (s *site) taskRate(g *group) float64 {
	switch g.kind {
	case regulars, office:
		return float64(g.members()) / g.pause
	case polls:
		return g.size / pollTime
	case scripts:
		round := g.pause
		for i, t := range s.templates {
			round += g.mix[i] * t.meanWait(g)
		}
		return float64(g.members()) / round
	}
	return g.size
}

func (s *site) demandOf(g *group) (u usage) {
	for i, t := range s.templates {
		u.add(s.usageOf(t.resource, t.cost), g.mix[i]*s.taskRate(g))
	}
	if g.is(viewers) {
		u.add(s.usageOf(s.asset.resource, s.asset.cost), s.taskRate(g))
	}
	if g.isPeople() {
		u.add(s.usageOf(s.asset.resource, s.asset.cost), float64(s.assetsPerPage)*s.taskRate(g))
	}
	return u
}

// demand returns a multiple of the busiest resource's capacity. It omits retries.
func (s *site) demand() float64 {
	var u usage
	for _, g := range s.groups {
		u.add(s.demandOf(g), 1)
	}
	return u.busiest()
}

// requestRate estimates the requests a second at the given demand.
func (s *site) requestRate(demand float64) (rate float64) {
	for _, g := range s.groups {
		switch {
		case g.isPeople():
			rate += s.taskRate(g) * float64(1+s.assetsPerPage)
		case g.is(sdks):
			rate += s.taskRate(g) * min(max(demand, 1), sdkTries)
		default:
			rate += s.taskRate(g)
		}
	}
	return rate
}

// isLight reports whether a fair order could serve the group in full. Crawlers and impatient scripts are never light.
func (s *site) isLight(g *group) bool {
	var sum usage
	own := s.demandOf(g)
	for _, other := range s.groups {
		for r, demand := range s.demandOf(other) {
			sum[r] += min(demand, own[r]/g.users()*other.users())
		}
	}
	return !g.is(crawlers) && !g.impatient && sum.busiest() < ampleBelow
}

func (s *site) String() string {
	parts := []string{fmt.Sprintf("%d workers", s.capacity[worker])}
	addIf := func(applies bool, format string, args ...any) {
		if applies {
			parts = append(parts, fmt.Sprintf(format, args...))
		}
	}
	addIf(s.capacity[database] > 0, "database %d", s.capacity[database])
	addIf(s.capacity[dependency] > 0, "dependency %d", s.capacity[dependency])
	addIf(s.async, "async")
	addIf(s.nginx, "nginx")
	addIf(s.cachedHome, "cached home")
	addIf(!s.cachedHome, "home %.3f s", s.templates[0].cost)
	addIf(s.overflow != queues, "%s beyond %d", s.overflow, s.maxOpen)
	addIf(s.stopsAtHangUp, "stops at a hang-up")
	addIf(s.cdn, "CDN")
	parts = append(parts, s.traitNames()...)
	parts = append(parts, fmt.Sprintf("%d URLs, %d assets, demand %.1f", len(s.templates), s.assetsPerPage, s.demand()))
	for _, g := range s.groups {
		demand := s.demandOf(g)
		parts = append(parts, fmt.Sprintf("%s %.2f", g, demand.busiest()))
	}
	return strings.Join(parts, ", ")
}
