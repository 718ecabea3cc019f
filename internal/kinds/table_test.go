package kinds_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/kinds"
)

const ms = time.Millisecond

// site feeds a Table with requests. Each * in a pattern stands for a new random name.
type site struct {
	kinds.Table
	random *rand.Rand
}

type route struct {
	pattern string
	cost    time.Duration
}

func newSite() *site { return &site{random: rand.New(rand.NewPCG(1, 2))} }

func (s *site) url(pattern string) *kinds.URL {
	for strings.Contains(pattern, "*") {
		pattern = strings.Replace(pattern, "*", fmt.Sprintf("%x", s.random.Uint32()), 1)
	}
	return new(kinds.Parse("GET", pattern, 0))
}

// serve learns n random requests, whose durations vary by a fifth.
func (s *site) serve(n int, routes ...route) {
	for range n {
		r := routes[s.random.IntN(len(routes))]
		s.Learn(s.url(r.pattern), kinds.Measurement{Took: time.Duration(float64(r.cost) * (0.8 + 0.4*s.random.Float64()))})
	}
}

// expectCosts checks that nearly all new URLs of each route have its cost, within a factor of 1.5.
func (s *site) expectCosts(t *testing.T, routes ...route) {
	t.Helper()
	for _, r := range routes {
		var wrong []time.Duration
		for range 100 {
			if cost := s.Of(s.url(r.pattern)).Cost(); 3*cost < 2*r.cost || 2*cost > 3*r.cost {
				wrong = append(wrong, cost)
			}
		}
		if len(wrong) > 2 {
			t.Errorf("%s takes %v, but %d of 100 URLs have another cost, such as %v", r.pattern, r.cost, len(wrong), wrong[0])
		}
	}
}

var forge = []route{
	{"/*/*", 80 * ms}, {"/*/*/issues/*", 30 * ms}, {"/*/*/commit/*", 300 * ms}, {"/*/*/archive/*.zip", 4 * time.Second},
	{"/*/*/raw/*/*.go", 5 * ms}, {"/*/*/src/*/*.go", 100 * ms}, {"/*/*/blame/*/*.go", 1500 * ms}, {"/assets/js/*.js?v=*", 2 * ms},
}

func TestRoutesAreLearnedAcrossManyOwners(t *testing.T) {
	s := newSite()
	s.serve(400, forge...)
	s.expectCosts(t, forge...)
}

func TestValueOfAParameterSeparatesKinds(t *testing.T) {
	s := newSite()
	wiki := []route{{"/index.php?title=*&action=history", 600 * ms}, {"/index.php?title=*&action=raw", 20 * ms}}
	s.serve(60, wiki...)
	s.expectCosts(t, wiki...)
	s.expectCosts(t, route{"/index.php?action=history&title=*", 600 * ms})
}

func TestSubjectSeparatesKindsOfOneURL(t *testing.T) {
	var table kinds.Table
	quick, slow := kinds.Parse("POST", "/graphql", 0x1234_5678), kinds.Parse("POST", "/graphql", 0x9abc_def0)
	for range 20 {
		table.Learn(&quick, kinds.Measurement{Took: 10 * ms})
		table.Learn(&slow, kinds.Measurement{Took: time.Second})
	}
	if a, b := table.Of(&quick).Cost(), table.Of(&slow).Cost(); a != 10*ms || b != time.Second {
		t.Errorf("the costs are %v and %v", a, b)
	}
}

func TestInventedNamesAndParametersCreateNoKinds(t *testing.T) {
	s, seen := newSite(), map[*kinds.Kind]bool{}
	s.serve(5000, route{"/*/*?*=*&*=*", 10 * ms}, route{"/*/*?*=*&*=*", time.Second})
	for range 5000 {
		seen[s.Of(s.url("/*/*?*=*&*=*"))] = true
	}
	if len(seen) > 3 {
		t.Errorf("random URLs have %d kinds", len(seen))
	}
}

func TestInventedParametersDoNotHideAnExpensiveRoute(t *testing.T) {
	s := newSite()
	routes := []route{{"/*/*/blame/*?*=*&*=*&*=*&*=*&*=*", time.Second}, {"/*/*/raw/*?*=*", 10 * ms}}
	s.serve(100, routes...)
	s.expectCosts(t, routes...)
}

func TestJunkPathsStayWithinTheBoundAndSpareTheRoutesInUse(t *testing.T) {
	s := newSite()
	s.serve(400, forge...)
	var junk []*kinds.URL
	for range 2000 {
		u := s.url("/*/*/*/*")
		for range 16 { // often enough for a kind of its own
			s.Learn(u, kinds.Measurement{Took: 30 * ms})
		}
		junk = append(junk, u)
		s.serve(4, forge...)
	}
	seen := map[*kinds.Kind]bool{}
	for _, u := range junk {
		seen[s.Of(u)] = true
	}
	if len(seen) > 129 {
		t.Errorf("the junk has %d kinds", len(seen))
	}
	s.serve(200, forge...)
	s.expectCosts(t, forge...)
}

func TestRouteThatBecomesExpensiveIsRelearned(t *testing.T) {
	s := newSite()
	routes := []route{{"/shop?view=cart", 20 * ms}, {"/shop?view=search", 20 * ms}, {"/shop?view=item", 20 * ms}}
	s.serve(300, routes...)
	routes[1].cost = time.Second
	s.serve(150, routes...)
	s.expectCosts(t, routes...)
}

func TestUsualDurationIgnoresWaits(t *testing.T) {
	for name, m := range map[string]kinds.Measurement{
		"with much company": {Took: 2 * time.Second, Company: 40},
		"marked as waited":  {Took: 2 * time.Second, Company: 1, Waited: true},
	} {
		s := newSite()
		s.serve(10, route{"/", 100 * ms})
		for range 200 {
			s.Learn(s.url("/"), m)
		}
		kind := s.Of(s.url("/"))
		if mean, longest := kind.Usual(); mean < 80*ms || longest < mean || longest > 150*ms || m.Waited && kind.Cost() > longest {
			t.Errorf("%s: the usual duration is %v to %v, and the cost %v", name, mean, longest, kind.Cost())
		}
	}
}

func TestUsualDurationFollowsALastingChange(t *testing.T) {
	for name, c := range map[string]struct {
		m     kinds.Measurement
		times int
	}{
		"slower without company": {kinds.Measurement{Took: time.Second}, 8},
		"slower, with a rebase":  {kinds.Measurement{Took: time.Second, Company: 40, Rebase: true}, 1},
		"faster despite company": {kinds.Measurement{Took: 8 * ms, Company: 40}, 20},
	} {
		s := newSite()
		s.serve(10, route{"/", 100 * ms})
		for range c.times {
			s.Learn(s.url("/"), c.m)
		}
		if mean, _ := s.Of(s.url("/")).Usual(); (mean - c.m.Took).Abs() > ms {
			t.Errorf("%s: the usual duration is %v, want %v", name, mean, c.m.Took)
		}
	}
}

func TestSplitKeepsTheUsualDuration(t *testing.T) {
	s := newSite()
	s.serve(8, route{"/*", 100 * ms})
	for range 60 {
		s.Learn(s.url("/*"), kinds.Measurement{Took: 2 * time.Second, Company: 40, Waited: true})
	}
	for range 100 {
		u := s.url("/popular")
		usual, _ := s.Of(u).Usual() // without it, the caller cannot see a wait
		s.Learn(u, kinds.Measurement{Took: 2 * time.Second, Company: 40, Waited: usual > 0})
	}
	if usual, _ := s.Of(s.url("/popular")).Usual(); usual > 200*ms {
		t.Errorf("the usual duration is %v", usual)
	}
}

func FuzzParse(f *testing.F) {
	for _, target := range []string{"", "/", "?", "//.//?&&=", "/a/b/c/d/e/f/g.h?a=1&b=2&c=3&d=4&e=5", "http://a.test/b.c/d", "/\xff?%"} {
		f.Add("GET", target, uint32(1<<31))
	}
	f.Fuzz(func(t *testing.T, method, target string, subject uint32) {
		u := kinds.Parse(method, target, subject)
		if u.ID == 0 || u != kinds.Parse(method, target, subject) {
			t.Fatalf("the URL is %+v", u)
		}
		var table kinds.Table
		for range 12 {
			table.Learn(&u, kinds.Measurement{Took: time.Second})
		}
		if cost := table.Of(&u).Cost(); cost != time.Second {
			t.Errorf("the cost is %v", cost)
		}
	})
}

func operation(name string) *kinds.URL {
	u := kinds.Parse("POST", "/mcp", 0)
	u.Operation.Name = name
	return &u
}

func TestOperationIsAKindBeforeAnyResponseAndStaysOne(t *testing.T) {
	var table kinds.Table
	quick := table.Of(operation("tool add"))
	if quick == table.Of(operation("tool search")) {
		t.Error("two tools are one kind")
	}
	for range 20 {
		if table.Learn(operation("tool add"), kinds.Measurement{Took: ms}) != nil {
			t.Error("the path has split the kind")
		}
	}
	if got := quick.Pattern("POST", "/mcp", func(string) bool { return false }); got != "tool add" {
		t.Errorf("the pattern is %q", got)
	}
}

func TestInventedOperationsAreBoundedAndMakeRoom(t *testing.T) {
	var table kinds.Table
	early, late := operation("tool early"), operation("tool late")
	kept, seen := table.Of(early), map[*kinds.Kind]bool{}
	for n := range 1000 {
		seen[table.Of(operation(fmt.Sprint("tool ", n)))] = true
	}
	if len(seen) > 128 {
		t.Errorf("there are %d kinds", len(seen))
	}
	for range 600 {
		table.Learn(early, kinds.Measurement{Took: ms})
		table.Learn(late, kinds.Measurement{Took: ms})
	}
	if table.Of(early) != kept || table.Of(late) == table.Of(operation("")) {
		t.Error("a tool that is in use has no kind of its own")
	}
}
