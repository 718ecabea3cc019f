package backends_test

import (
	"flag"
	"fmt"
	"hash/crc32"
	"math"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

var firstSeed, seeds = flag.Uint64("seed", 1, "the first seed"), flag.Uint64("seeds", 0, "play every layout and fault with this many seeds")

const faultStart, faultEnd, playEnd = 15 * time.Second, 50 * time.Second, 85 * time.Second

// layouts are the backends of the route. The first one in ord has the faults.
var layouts = map[string]string{
	"pair":    `urls: ["http://ord.app.test", "http://iad.app.test"]`,
	"sticky":  `urls: ["http://ord.app.test", "http://iad.app.test"], sticky: true`,
	"standby": `backends: [{url: "http://ord.app.test"}, {url: "http://iad.app.test", spill_after: 1h}]`,
	"regions": `backends: [{url: "dns+http://{region}.app.test"}, {regions: all, spill_after: 1h}]`,
}

// visit is a request as a fault sees it.
type visit struct {
	first, crawler bool
	path           string
	chance         float64
}

type fault struct {
	hits  func(visit) bool
	slows bool // tenfold; otherwise the request gets 500
	moves bool
	quick int // a status that the request gets at once instead
}

var faults = map[string]fault{
	"errors":        {hits: func(v visit) bool { return v.first }, moves: true},
	"most_errors":   {hits: func(v visit) bool { return v.first && v.chance < 0.75 }, moves: true},
	"slow":          {hits: func(v visit) bool { return v.first }, slows: true, moves: true},
	"wrong_app":     {hits: func(v visit) bool { return v.first }, quick: 404},
	"none":          {hits: func(visit) bool { return false }},
	"broken_page":   {hits: func(v visit) bool { return v.path == "/cart" }},
	"broken_kind":   {hits: func(v visit) bool { return strings.HasPrefix(v.path, "/item") }},
	"one_slow_page": {hits: func(v visit) bool { return v.first && v.path == "/cart" }, slows: true},
	"crawler":       {hits: func(v visit) bool { return v.crawler }},
	"all_slow":      {hits: func(visit) bool { return true }, slows: true},
	"all_flaky":     {hits: func(v visit) bool { return v.chance < 0.5 }},
}

// site is a generated workload.
type site struct {
	fault
	rate, users int
	base        time.Duration
	spread      float64
	began       time.Time

	mu     sync.Mutex
	random *rand.Rand
	posts  map[string]int
	served map[string][]time.Duration // by region
}

func (s *site) respond(region string, r nodetest.Request) nodetest.Reply {
	id := r.Header.Get("X-Visit")
	if id == "" {
		return nodetest.Status(200)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	at := time.Since(s.began)
	s.served[region] = append(s.served[region], at)
	if r.Method == "POST" {
		s.posts[id]++
	}
	took := time.Duration(float64(s.base) * math.Exp(s.spread*s.random.NormFloat64()))
	if strings.HasPrefix(r.Path, "/search") {
		took *= 3
	}
	switch v := (visit{region == "ord", r.Header.Get("X-User") == "0", r.Path, s.random.Float64()}); {
	case at < faultStart || at > faultEnd || !s.hits(v):
		return nodetest.Status(200).Late(took)
	case s.quick != 0:
		return nodetest.Status(s.quick)
	case s.slows:
		return nodetest.Status(200).Late(10 * took)
	}
	return nodetest.Status(500).Late(took)
}

// browse sends the workload, a third of it from one user. It calls tick after each request.
func (s *site) browse(through http.RoundTripper, random *rand.Rand, tick func()) {
	var visits sync.WaitGroup
	defer visits.Wait()
	for id := 0; time.Since(s.began) < playEnd; id++ {
		pages := []string{"GET /", "GET /cart", "POST /order", fmt.Sprint("GET /search?q=", id), fmt.Sprint("GET /item/", id)}
		method, path, _ := strings.Cut(pages[min(random.IntN(7), len(pages)-1)], " ")
		user := fmt.Sprint(max(random.IntN(s.users*3/2)-s.users/2, 0))
		header := http.Header{"X-Visit": {fmt.Sprint(id)}, "X-User": {user}, "X-Forwarded-For": {"203.0." + user + ".1"}}
		visits.Go(func() { send(through, method, "http://ord.test:8088"+path, header) })
		time.Sleep(time.Duration(random.ExpFloat64() * float64(time.Second) / float64(s.rate)))
		tick()
	}
}

// share returns the percentage of a period's requests that a region's backend got.
func (s *site) share(region string, from, to time.Duration) int {
	count := func(region string) int {
		first, _ := slices.BinarySearch(s.served[region], from)
		last, _ := slices.BinarySearch(s.served[region], to)
		return last - first
	}
	return 100 * count(region) / max(count("ord")+count("iad")+count("ams"), 1)
}

// start starts the backends and the nodes, and returns the node in ord.
func (s *site) start(t *testing.T, f *nodetest.Fleet, layout string) *nodetest.Node {
	for _, region := range []string{"ord", "iad", "ams"} {
		f.Target(region + ".app.test").Answer(func(r nodetest.Request) nodetest.Reply { return s.respond(region, r) })
	}
	file := newFile(t, siteFile("health_path: /up, "+layout))
	ord := startRegion(t, f, "ord", file)
	if strings.Contains(layout, "regions") {
		f.Net.SetPath(ord.Machine, startRegion(t, f, "iad", file).Machine, nodetest.Path{Latency: 15 * time.Millisecond})
		f.Net.SetPath(ord.Machine, startRegion(t, f, "ams", file).Machine, nodetest.Path{Latency: 55 * time.Millisecond})
	}
	time.Sleep(5 * time.Second)
	s.began = time.Now()
	return ord
}

func newSite(f fault, random *rand.Rand) *site {
	return &site{
		fault: f, rate: 6, users: 40, base: 40 * time.Millisecond, spread: 0.2,
		random: rand.New(rand.NewPCG(random.Uint64(), 0)), posts: map[string]int{}, served: map[string][]time.Duration{},
	}
}

// play returns the time from the fault until the first ejection, or 0.
func (s *site) play(t *testing.T, layout string, random *rand.Rand) (ejected time.Duration) {
	nodetest.Run(t, func(t *testing.T, f *nodetest.Fleet) {
		ord := s.start(t, f, layout)
		transport, asked := f.Transport("client.test"), s.began
		s.browse(transport, random, func() {
			if ejected != 0 || time.Since(asked) < 500*time.Millisecond {
				return
			}
			asked = time.Now()
			if _, body := send(transport, "GET", ord.URL()+"/routes", nil); strings.Contains(body, `"slow"`) || strings.Contains(body, `"failing"`) {
				ejected = time.Since(s.began) - faultStart
			}
		})
	})
	for id, n := range s.posts {
		if n > 1 {
			t.Errorf("POST %s was sent %d times", id, n)
		}
	}
	return ejected
}

func (s *site) check(t *testing.T, layout string, random *rand.Rand) {
	const promised = 15 * time.Second
	ejected := s.play(t, layouts[layout], random)
	before, during, after := s.share("ord", 0, faultStart), s.share("ord", faultStart+promised, faultEnd), s.share("ord", playEnd-promised, playEnd)
	t.Logf("%s: %d/s, %d users, %v; ejected after %.1f s; share %d, %d, %d %%; farthest %d %%",
		t.Name(), s.rate, s.users, s.base, ejected.Seconds(), before, during, after, s.share("ams", 0, playEnd))
	mostKept := 15
	if s.slows && layout == "pair" {
		mostKept = 35
	}
	switch moves := s.moves && !(s.slows && layout == "sticky"); {
	case !moves && ejected != 0:
		t.Error("a backend was ejected")
	case !moves, s.rate < 5: // an idle site needs longer
	case ejected <= 0 || ejected > promised || during > mostKept:
		t.Error("the traffic did not move in time")
	case after < before/2:
		t.Error("the traffic did not return")
	}
}

func TestTrafficLeavesOnlyABackendThatServesFarWorse(t *testing.T) {
	for _, name := range []string{"pair/slow", "regions/slow", "regions/errors", "standby/all_slow", "sticky/errors", "sticky/slow"} {
		t.Run(name, func(t *testing.T) {
			layout, fault, _ := strings.Cut(name, "/")
			random := rand.New(rand.NewPCG(1, 1))
			newSite(faults[fault], random).check(t, layout, random)
		})
	}
}

func TestSlowCopyTakesWhatTheOtherHasNoRoomFor(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 1))
	s := newSite(faults["slow"], random)
	s.base = 150 * time.Millisecond
	ejected := s.play(t, `backends: [{url: "http://ord.app.test", max_concurrent: 20}, {url: "http://iad.app.test", max_concurrent: 1}]`, random)
	if share := s.share("ord", faultStart+ejected, faultEnd); ejected <= 0 || share < 30 {
		t.Errorf("ejected after %v, and then got %d %% of the requests", ejected, share)
	}
}

func TestQuickErrorPagesDoNotMakeTheGoodCopyLookSlow(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 1))
	s := newSite(faults["wrong_app"], random)
	s.base = 150 * time.Millisecond
	s.check(t, "pair", random)
}

func TestWorkingCopyKeepsAQuarterBesideAWelcomePage(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 1))
	s := newSite(fault{hits: func(v visit) bool { return v.first }, quick: 200}, random)
	s.base = 250 * time.Millisecond
	ejected := s.play(t, layouts["pair"], random)
	if share := s.share("iad", faultStart+ejected, faultEnd); ejected <= 0 || share < 20 || share > 35 {
		t.Errorf("ejected after %v, and then got %d %% of the requests", ejected, share)
	}
}

func TestGeneratedSites(t *testing.T) {
	if *seeds == 0 {
		t.Skip("a measurement; pass -seeds")
	}
	for seed := *firstSeed; seed < *firstSeed+*seeds; seed++ {
		for layout := range layouts {
			for name, fault := range faults {
				t.Run(fmt.Sprint(layout, "/", name, "/", seed), func(t *testing.T) {
					random := rand.New(rand.NewPCG(seed, uint64(crc32.ChecksumIEEE([]byte(t.Name())))))
					s := newSite(fault, random)
					s.rate, s.users = []int{1, 3, 5, 10, 30}[random.IntN(5)], 8<<random.IntN(5)
					s.base, s.spread = 15*time.Millisecond<<random.IntN(5), 0.7*random.Float64()
					s.check(t, layout, random)
				})
			}
		}
	}
}

func TestRegionWithoutMachinesUsesTheNearest(t *testing.T) {
	nodetest.Run(t, func(t *testing.T, f *nodetest.Fleet) {
		s := newSite(faults["none"], rand.New(rand.NewPCG(1, 1)))
		f.Net.Publish("iad.internal", f.Net.Machine("iad.app.test"))
		f.Net.Publish("ams.internal", f.Net.Machine("ams.app.test"))
		s.start(t, f, strings.Replace(layouts["regions"], "app.test", "internal", 1))
		transport := f.Transport("client.test")
		for range 10 {
			send(transport, "POST", "http://ord.test:8088/", http.Header{"X-Visit": {"1"}})
		}
		if took := time.Since(s.began); len(s.served["iad"]) != 10 || took > 2*time.Second {
			t.Errorf("served %v in %v", s.served, took)
		}
	})
}
