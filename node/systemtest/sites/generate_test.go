package sites

import (
	"cmp"
	"fmt"
	"math"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
)

const (
	maxRequestRate = 100 // keeps a run cheap
	pollTime       = 10  // the mean, in seconds
)

// Each use of a seed has its own stream of random numbers. Adding or moving a draw changes all later ones in its stream, and makes
// earlier figures incomparable.
const (
	siteStream = iota + 1
	timetableStream
	disguiseStream
	traitStream
)

type random struct{ *rand.Rand }

func newRandom(seed, stream uint64) random { return random{rand.New(rand.NewPCG(seed, stream))} }

func (r random) fork() random                        { return newRandom(r.Uint64(), 0) }
func (r random) chance(p float64) bool               { return r.Float64() < p }
func (r random) count(from, to int) int              { return from + r.IntN(to-from+1) }
func (r random) logUniform(from, to float64) float64 { return from * math.Pow(to/from, r.Float64()) }
func oneOf[T any](r random, choices ...T) T          { return choices[r.IntN(len(choices))] }

// generate chooses the demand and the workers, and then draws sites until one can have that demand.
func generate(seed uint64, t traits) *site {
	r := newRandom(seed, siteStream)
	demand := r.logUniform(1, 10)
	if r.chance(1.0 / 3) {
		demand = 0.3 + 0.7*r.Float64()
	}
	t.impatientScripts = t.impatientScripts && demand > 1 // their failures would be noise at a site with room
	workers := oneOf(r, 2, 3, 4, 4, 6, 8, 8, 12, 16, 32)
	for try := 1; ; try++ {
		s := drawService(r, workers)
		s.traits = t
		s.adaptService()
		s.drawTemplates(r)
		s.adaptTemplates(r)
		if s.drawGroups(r, demand) {
			return s
		}
		if try%200 == 0 { // so many workers would need too many requests
			workers = max(workers/2, 2)
		}
	}
}

func drawService(r random, workers int) *site {
	s := &site{
		async: r.chance(0.5), nginx: r.chance(0.5), stopsAtHangUp: r.chance(0.3), cdn: r.chance(0.25),
		assetsPerPage: oneOf(r, 0, 0, 2, 4, 6),
	}
	s.capacity[worker] = workers
	if workers >= 4 && r.chance(0.35) {
		s.capacity[database] = r.count(max(2, workers/4), workers/2)
	}
	s.overflow = oneOf(r, queues, queues, queues, queues, sends500, sends503, crashes)
	s.maxOpen = max(8, workers*r.count(1, 8))
	if s.overflow == crashes {
		s.maxOpen = max(32, workers*r.count(4, 12))
	}
	return s
}

func (s *site) drawTemplates(r random) {
	patterns := []string{
		"GET /OWNER/REPO", "GET /OWNER/REPO/commit/HASH", "GET /OWNER/REPO/blame/HASH/NAME.go", "GET /OWNER/REPO/issues/NUMBER",
		"GET /wiki/TITLE", "GET /index.php?title=TITLE&action=history", "GET /index.php?title=TITLE&action=raw", "GET /search?q=NAME",
		"GET /products/NUMBER", "GET /products/NUMBER/reviews", "GET /blog/NAME-NAME-NAME", "GET /tags/NAME?page=NUMBER", "GET /users/OWNER",
		"GET /api/v1/orders/HASH", "GET /api/v1/reports/NUMBER/export", "GET /api/v1/packages/NAME", "POST /api/v1/orders", "POST /cart/NUMBER",
	}
	resources := []resource{worker}
	if s.capacity[database] > 0 {
		resources = append(resources, database, database)
	}
	home := &template{"GET /", worker, r.logUniform(0.002, 0.03), 0.2}
	s.cachedHome = s.nginx && r.chance(0.3)
	if s.cachedHome {
		home.resource, home.cost = noResource, minimumCost
	} else if r.chance(0.3) {
		home.resource, home.cost = oneOf(r, resources...), r.logUniform(0.15, 1.2)
	}
	s.templates = []*template{home}
	s.asset = &template{"GET /assets/NAME.HASH.js", worker, 0.002, 0.2}
	if s.nginx {
		s.asset.resource = noResource
	}
	for _, i := range r.Perm(len(patterns))[:r.count(2, 9)] {
		s.templates = append(s.templates, &template{patterns[i], oneOf(r, resources...), r.logUniform(0.002, 3), r.logUniform(0.1, 0.8)})
	}
	if r.chance(0.25) {
		s.capacity[dependency] = r.count(2, 16)
		s.templates[1].resource, s.templates[1].cost = dependency, r.logUniform(0.3, 3)
	}
}

// drawGroups adds some everyday groups, and one or two that grow until the site has the demand. It reports whether that worked.
func (s *site) drawGroups(r random, demand float64) bool {
	for _, kind := range []clientKind{regulars, visitors, office, scripts, sdks, polls} {
		if kind == polls && s.server.pinsWorkers() { // each would hold a worker
			continue
		}
		if kind == regulars || kind == visitors && r.chance(0.7) || r.chance(0.25) {
			s.addGroup(r, kind)
		}
	}
	if s.downloads {
		s.addGroup(r, viewers)
	}
	if s.demand() > 0.7*min(demand, 1) {
		return false
	}
	choices := []clientKind{crawlers, crawlers, crawlers, scripts, scripts, sdks, sdks, visitors, visitors, regulars}
	if s.api != "" {
		choices = []clientKind{scripts, sdks, sdks, office, regulars}
	}
	kinds := []clientKind{oneOf(r, choices...), oneOf(r, choices...)}
	if s.impatientScripts {
		kinds[0] = scripts
	}
	var surges []*group
	for _, kind := range slices.Compact(kinds[:r.count(1, 2)]) {
		g := s.addGroup(r, kind)
		g.surge = true
		g.size /= 8
		surges = append(surges, g)
	}
	if s.impatientScripts && !s.makeImpatient(r, surges[0]) {
		return false
	}
	for s.demand() < demand && s.requestRate(demand) < maxRequestRate {
		oneOf(r, surges...).size *= 1.02
	}
	return s.requestRate(demand) < maxRequestRate && s.demand() < 1.1*demand
}

func (s *site) addGroup(r random, kind clientKind) *group {
	var g group
	costBias := -0.5 // people visit cheap pages more often
	switch kind {
	case regulars:
		g = group{size: r.logUniform(6, 30), pause: r.logUniform(2, 8), browser: true, cookies: true}
	case office:
		g = group{size: r.logUniform(10, 50), pause: r.logUniform(2, 8), browser: true, cookies: r.chance(0.6)}
	case visitors:
		g = group{size: r.logUniform(1, 4), pause: r.logUniform(2, 6), browser: true, cookies: true, visits: r.count(1, 3)}
	case scripts:
		g = group{size: r.logUniform(1, 3), pause: oneOf(r, 0.01, 0.1, 1), addresses: oneOf(r, 0, 0, 1), patience: 60}
		costBias = 0.3
	case sdks:
		g = group{size: r.logUniform(1, 8), addresses: oneOf(r, 1, 1, 3, 10), patience: r.logUniform(2, 10), visits: 1}
		costBias = 0
	case crawlers:
		g = group{
			size: 1, pause: 1, addresses: oneOf(r, 0, 0, 0, 1, 20, 200), patience: r.logUniform(5, 30), visits: r.count(1, 5),
			browser: r.chance(0.5),
		}
		g.addresses = cmp.Or(s.crawlerAddresses, g.addresses)
		costBias = 0.3
	case viewers:
		g = group{size: r.logUniform(0.6, 1), patience: personPatience.Seconds(), visits: 1, browser: true}
	case polls:
		g = group{size: r.logUniform(10, 60), patience: 60}
	}
	g.kind = kind
	g.browser = g.browser && s.api != mcp
	g.mix = make([]float64, len(s.templates))
	if g.isPeople() {
		g.patience = personPatience.Seconds()
	}
	if !g.is(polls, viewers) {
		g.drawMix(r, s.templates, costBias)
	}
	s.groups = append(s.groups, &g)
	return &g
}

// drawMix chooses the templates that the group uses, and makes it patient enough for them. A share grows with cost to the power of costBias.
func (g *group) drawMix(r random, templates []*template, costBias float64) {
	sum := 0.0
	favorite := r.count(1, len(templates)-1)
	for i, t := range templates {
		allowed := !g.is(crawlers) || !strings.HasPrefix(t.pattern, "POST")
		if i == favorite || (g.isPeople() || i > 0 && r.chance(0.4)) && allowed {
			g.mix[i] = r.logUniform(1, 5) * math.Pow(max(t.cost, 0.02), costBias)
			g.patience = max(g.patience, 4*t.cost)
			sum += g.mix[i]
		}
	}
	for i := range g.mix {
		g.mix[i] /= sum
	}
}

// call is one request for a URL of a template.
type call struct {
	method, path string
	resource     resource
	cost         float64
	body         string
	failure      uint64 // unless it is 0, the first request with this number gets a 502
	playback     playback
}

func placeholders() *regexp.Regexp { return regexp.MustCompile(`OWNER|REPO|NAME|TITLE|HASH|NUMBER`) }

func (t *template) drawCall(r random, placeholders *regexp.Regexp) call {
	method, path, _ := strings.Cut(t.pattern, " ")
	path = placeholders.ReplaceAllStringFunc(path, func(placeholder string) string {
		switch placeholder {
		case "HASH":
			return fmt.Sprintf("%016x", r.Uint64())
		case "NUMBER":
			return fmt.Sprint(int(r.logUniform(1, 1e5)))
		case "TITLE":
			return r.word(1e4) + "_" + r.word(1e4)
		case "NAME":
			return r.word(1e5)
		}
		return r.word(300)
	})
	factor := math.Exp(t.spread*r.NormFloat64() - t.spread*t.spread/2)
	path, body, _ := strings.Cut(path, " ")
	return call{method: method, path: path, body: body, resource: t.resource, cost: t.cost * min(factor, 3.5)}
}

// word returns a word from a vocabulary of the given size, in which a few are common and most are rare.
func (r random) word(vocabulary float64) string {
	const consonants, vowels = "bdfghklmnprstvz", "aeiou"
	const syllables = len(consonants) * len(vowels)
	var word []byte
	for n := int(r.logUniform(1, vocabulary)) + syllables; n > 0; n /= syllables {
		word = append(word, consonants[n%len(consonants)], vowels[n/len(consonants)%len(vowels)])
	}
	return string(word)
}
