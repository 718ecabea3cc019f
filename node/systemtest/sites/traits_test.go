package sites

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// serverKind is how a server gives requests to its workers. With the zero value, a worker is free as soon as it has responded.
type serverKind string

const (
	prefork   serverKind = "prefork"
	puma      serverKind = "Puma"
	eventLoop serverKind = "event loop"
)

func (k serverKind) pinsWorkers() bool { return k == prefork || k == puma }

// protocol is that of an API whose calls are POSTs to one URL.
type protocol string

const (
	graphQL protocol = "GraphQL"
	mcp     protocol = "MCP"
)

// traits are the ways in which a site differs from a pool of workers that never fails.
type traits struct {
	server           serverKind
	api              protocol
	closesAtHangUp   bool // closes the connection but goes on working, as Node.js does
	impatientScripts bool // the surge gives up on its most expensive URL, and asks again at once
	downloads        bool
	failureRate      float64       // the share of tasks that get one 502
	restartAfter     time.Duration // from the first request; 0 is never
	crawlerAddresses int           // crawlers take turns among so many; 0 leaves the choice to their group
	namedBot         bool
	singleURL        bool // the route has url, and not urls

	homeDelay      float64 // the home page also waits for up to so many seconds, at any load
	luckyEvery     int     // every nth call passes those that wait for the database or the dependency
	slowdown       float64 // one URL's cost grows by this factor at slowdownAfter, and is then that of its template
	slowdownAfter  time.Duration
	closesSilently bool // after each response, as uWSGI does

	bypassFor time.Duration // the contender gets its first request so long after the surge has begun
}

// changingTemplate is the index of the template that has the slowdown.
const changingTemplate = 1

// firstExtendedSeed is the first seed that draws the last block of traits. Lower seeds keep their sites, and so their published figures.
const firstExtendedSeed = 100_001

// firstOverloadedSeed is the first seed whose surge begins before the contender gets any request.
const firstOverloadedSeed = 200_001

func drawTraits(seed uint64) traits {
	r := newRandom(seed, traitStream)
	t := traits{
		server:           oneOf(r, "", "", "", "", "", "", prefork, puma, eventLoop, eventLoop),
		api:              oneOf(r, "", "", "", "", "", "", "", "", graphQL, mcp),
		crawlerAddresses: oneOf(r, 0, 0, 30, 100),
		namedBot:         r.chance(0.4),
		singleURL:        r.chance(0.5),
	}
	if !t.server.pinsWorkers() {
		t.closesAtHangUp = t.server == eventLoop || r.chance(0.2)
		t.impatientScripts = t.closesAtHangUp && r.chance(0.4)
		t.downloads = r.chance(0.15)
	}
	if r.chance(0.25) {
		t.failureRate = r.logUniform(0.002, 0.02)
	}
	if r.chance(0.15) {
		t.restartAfter = seconds(r.logUniform(15, 40))
	}
	if seed >= firstExtendedSeed {
		t.extend(r)
	}
	if seed >= firstOverloadedSeed {
		t.bypassFor = seconds(r.logUniform(1, 5))
	}
	return t
}

func (t *traits) extend(r random) {
	if r.chance(0.35) {
		t.homeDelay = r.logUniform(0.05, 0.2)
	}
	if r.chance(0.5) {
		t.luckyEvery = r.count(4, 12)
	}
	if r.chance(0.3) {
		t.slowdown, t.slowdownAfter = r.logUniform(2, 8), seconds(r.logUniform(12, 30))
	}
	t.closesSilently = t.server == "" && r.chance(0.15)
}

// adaptService removes what contradicts the site's traits.
func (s *site) adaptService() {
	switch s.server {
	case prefork, puma:
		s.async, s.nginx, s.stopsAtHangUp, s.overflow = false, false, false, queues
	case eventLoop:
		s.async, s.nginx, s.overflow = true, false, queues
		s.capacity[worker] = 1
	}
	if s.closesAtHangUp {
		s.stopsAtHangUp = false
	}
	if s.downloads && !s.async {
		s.nginx = true // or each download would hold a worker
	}
	if s.api == mcp {
		s.assetsPerPage = 0
	}
}

// adaptTemplates makes the slow URLs of an event loop wait for another service, and gives an API's calls one URL.
func (s *site) adaptTemplates(r random) {
	const longestRender, unlimited = 0.2, 1000
	for i, t := range s.templates {
		if s.server == eventLoop && t.resource == worker && t.cost > longestRender {
			t.resource = dependency
			s.capacity[dependency] = unlimited
		}
		if s.slowdown > 0 && i == changingTemplate && s.async && s.capacity[dependency] == 0 { // another company's API
			t.resource, t.cost = dependency, r.logUniform(1, 3)
			s.capacity[dependency] = unlimited
		}
		if s.api != "" && i > 0 {
			t.pattern = s.api.pattern(fmt.Sprint(r.word(1e4), i), strings.HasPrefix(t.pattern, "POST"))
		}
	}
}

func (p protocol) pattern(name string, writes bool) string {
	if p == mcp {
		return fmt.Sprintf(`POST /mcp {"jsonrpc":"2.0","id":NUMBER,"method":"tools/call","params":{"name":%q,"arguments":{"q":"NAME"}}}`, name)
	}
	operation := "query"
	if writes {
		operation = "mutation"
	}
	query := fmt.Sprintf("%s %s($id: ID!) { %[2]s(id: $id) { id } }", operation, name)
	return fmt.Sprintf(`POST /graphql {"operationName":%q,"variables":{"id":NUMBER},"query":%q}`, name, query)
}

// makeImpatient lets a group request only the most expensive URL, with a timeout near its cost. It reports whether that URL is slow enough.
func (s *site) makeImpatient(r random, g *group) bool {
	slowest := 0
	for i, t := range s.templates {
		if t.cost > s.templates[slowest].cost {
			slowest = i
		}
	}
	clear(g.mix)
	g.mix[slowest] = 1
	g.impatient = true
	g.patience = s.templates[slowest].cost * r.logUniform(0.6, 1.5)
	return g.patience >= 0.5
}

// traitNames lists the traits that have an effect on the site.
func (s *site) traitNames() (names []string) {
	addIf := func(applies bool, format string, args ...any) {
		if applies {
			names = append(names, fmt.Sprintf(format, args...))
		}
	}
	crawled := slices.ContainsFunc(s.groups, func(g *group) bool { return g.is(crawlers) })
	addIf(s.server != "", "%s", s.server)
	addIf(s.api != "", "%s", s.api)
	addIf(s.closesAtHangUp, "works on after closing")
	addIf(s.impatientScripts, "impatient scripts")
	addIf(s.downloads, "downloads")
	addIf(s.failureRate > 0, "502 for %.1f%%", 100*s.failureRate)
	addIf(s.restartAfter > 0, "restart at %.0f s", s.restartAfter.Seconds())
	addIf(crawled && s.crawlerAddresses > 0, "%d addresses in turn", s.crawlerAddresses)
	addIf(crawled && s.namedBot, "named bot")
	addIf(s.homeDelay > 0, "home up to %.2f s later", s.homeDelay)
	addIf(s.luckyEvery > 0 && s.capacity[database]+s.capacity[dependency] > 0, "1 in %d jumps the queue", s.luckyEvery)
	addIf(s.slowdown > 0, "%.1f times slower at %.0f s", s.slowdown, s.slowdownAfter.Seconds())
	addIf(s.closesSilently, "closes unannounced")
	addIf(s.bypassFor > 0, "surge %.1f s before the node", s.bypassFor.Seconds())
	addIf(s.singleURL, "single url")
	return names
}
