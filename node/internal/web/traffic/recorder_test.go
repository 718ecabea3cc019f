package traffic

import (
	"fmt"
	"math"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/kinds"
	"github.com/aquifer-fleet/aquifer/internal/wire/trafficwire"
)

const (
	browser = "Mozilla/5.0 (X11; Linux x86_64; rv:140.0) Gecko/20100101 Firefox/140.0"
	bot     = "Mozilla/5.0 AppleWebKit/537.36 (KHTML, like Gecko; compatible; ExampleBot/1.2; +https://bot.example/)"
)

// site records requests with the kinds that a scheduler would learn.
type site struct {
	Recorder
	kinds kinds.Table
	now   time.Time
}

func newSite() *site { return &site{now: time.Unix(1e9, 0)} }

func (s *site) record(q Request) (kind string) {
	u := kinds.Parse("GET", q.Target, 0)
	if q.Sent = q.Work > 0; q.Sent {
		s.kinds.Learn(&u, kinds.Measurement{Took: q.Work})
	}
	q.Method, q.Kind = "GET", s.kinds.Of(&u)
	kind, _ = s.Record(&q, s.now)
	return kind
}

func address(n int) string { return fmt.Sprintf("ip-%d.%d.%d.1", 11+n>>16, n>>8&255, n&255) }

// crawl plays a crawler of which every third request is served, and a visitor each second.
func (s *site) crawl(seconds int) {
	for n := range 30 * seconds {
		s.now = s.now.Add(time.Second / 30)
		q := Request{Target: fmt.Sprintf("/owner%d/repo%d/blame/%x", n, n, n), User: address(n), UserAgent: bot, Page: true}
		if n%3 == 0 {
			q.Work = 400 * time.Millisecond
		} else {
			q.Wait, q.Left = 8*time.Second, true
		}
		if s.record(q); n%30 == 0 {
			s.record(Request{Target: "/", User: address(1e6 + n), UserAgent: browser, Page: true, Wait: 300 * time.Millisecond, Work: time.Millisecond})
		}
	}
}

func (s *site) report() trafficwire.Route {
	r := s.Report(s.now)
	r.Name, r.Limit = "forge", trafficwire.Limit{Name: "max_concurrent", MaxConcurrent: 4, Reason: "requests get slower with more in flight"}
	return r
}

func TestSummaryNamesTheCrawlerItsPagesAndTheEffectOnVisitors(t *testing.T) {
	s := newSite()
	s.crawl(100)
	s.Check(s.now)
	got := Merge([]trafficwire.Route{s.report()})[0].Summary
	const want = "forge is overloaded: the demand is 3.0 times what the backend serves. " +
		"The automatic limit is 4 at once (requests get slower with more in flight). " +
		"The last minute had 1860 requests: 1200 clients gave up, and the others waited 0.03 s on average. " +
		"Browsers asked for 60 pages: none gave up, and they waited 0.30 s on average. " +
		"The top kind of request is GET /*/*/blame/* (100% of the demand), and the top client ExampleBot (100% of the demand)."
	if got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}

func TestSummaryShowsAQueueInsideTheBackend(t *testing.T) {
	s := newSite()
	for n := range 20 {
		s.record(Request{Target: "/", User: address(n), UserAgent: browser, Page: true, Work: 7 * time.Second, Left: n%2 == 0})
	}
	s.Check(s.now)
	report := s.report()
	report.InFlight = 35
	got := Merge([]trafficwire.Route{report})[0].Summary
	for _, want := range []string{"overloaded: 35 requests are at the backend, and none waits", "The backend took another 7.0 s for such a page."} {
		if !strings.Contains(got, want) {
			t.Errorf("the summary lacks %q: %s", want, got)
		}
	}
}

func TestMergeSumsTheNodes(t *testing.T) {
	a, b := newSite(), newSite()
	a.crawl(60)
	b.now = b.now.Add(30 * time.Second)
	b.crawl(30)
	b.Check(b.now)
	merged := Merge([]trafficwire.Route{a.report(), {Name: "blog"}, b.report()})
	if len(merged) != 2 || merged[0].Name != "blog" {
		t.Fatalf("got %+v", merged)
	}
	r := merged[1]
	if top := r.Agents[0]; top.Name != "ExampleBot" || top.Requests != 2700 || top.GaveUp != 1800 || r.OverloadedSince != b.now.UnixMilli() {
		t.Errorf("the top agent is %+v, and the overload began at %d", top, r.OverloadedSince)
	}
	if first, last := r.History[1], r.History[5]; len(r.History) != 6 || math.Round(last.Kinds[r.Kinds[0].Name]/first.BackendSeconds) != 2 {
		t.Errorf("the history is %+v", r.History)
	}
}

func TestOverloadStartsAndEndsOnce(t *testing.T) {
	s := newSite()
	var changes []Change
	for step := range 40 {
		if step < 20 {
			s.crawl(5)
		} else {
			s.now = s.now.Add(CheckInterval)
		}
		change, again := s.Check(s.now)
		if change != (Change{}) {
			changes = append(changes, change)
		}
		if !again {
			break
		}
	}
	if len(changes) != 2 || !changes[0].Started || !changes[1].Ended || changes[1].GaveUp != 2000 {
		t.Errorf("got %+v", changes)
	}
	if report := s.Report(s.now.Add(5 * time.Minute)); report.Total.Requests != 0 {
		t.Errorf("after five minutes the report has %+v", report.Total)
	}
}

func TestFewDelaysAndQuickDeparturesAreNoOverload(t *testing.T) {
	s := newSite()
	for n := range 1000 {
		q := Request{Target: "/", User: "ada", Work: 100 * time.Millisecond, Left: n%2 == 0}
		if n%20 == 1 {
			q.Wait = 2 * time.Second
		}
		s.record(q)
	}
	if change, _ := s.Check(s.now); change.Started {
		t.Errorf("an overload has started with %+v", s.lifetime)
	}
}

func TestLabelsShowNoSecret(t *testing.T) {
	for _, c := range []struct {
		target, want string
		users        int
	}{
		{"/hooks/hunter", "GET /*/*", 2},
		{"/api/hunter/export", "GET /api/*/export", 1},
		{"/share/8f14e45fceea167a", "GET /share/*", 50},
		{"/share/dQwXvWgXcQa", "GET /share/*", 50},
		{"/share/correct-horse-battery", "GET /share/*", 50},
		{"/share/qzhkvbnmwrtyplkjhg", "GET /share/*", 50},
		{"/reset/ada@example.com", "GET /reset/*", 50},
		{"/feed?token=hunter", "GET /feed?*", 50},
		{"/wiki/Special:RecentChanges", "GET /wiki/Special:RecentChanges", 50},
		{"/a/b/src/d/secret/secret/secret", "GET /a/b/src/d/*/**", 50},
	} {
		s, got := newSite(), ""
		for n := range 100 {
			got = s.record(Request{Target: c.target, User: address(n % c.users), Work: time.Second})
		}
		if got != c.want {
			t.Errorf("%s from %d users: got %s, want %s", c.target, c.users, got, c.want)
		}
	}
}

func TestNetworks(t *testing.T) {
	s := newSite()
	for _, user := range []string{"ip-192.0.2.7", "ip-192.0.2.8", "ip-2001:db8:1:2::", "ip-2001:db8:1:3::", "ip-unknown", "ada"} {
		s.record(Request{Target: "/", User: user, Work: time.Second})
	}
	got := s.report().Networks
	if len(got) != 2 || got[0].Name != "192.0.2.0/24" || got[1].Name != "2001:db8:1::/48" || got[0].Requests+got[1].Requests != 4 {
		t.Errorf("got %+v", got)
	}
}

func heapBytes() uint64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	return m.HeapAlloc
}

func TestMemoryStaysFlatAndAHeavyClientStaysVisible(t *testing.T) {
	const requests = 200_000
	var r Recorder
	now, before := time.Unix(1e9, 0), heapBytes()
	padding := strings.Repeat("x", 200)
	for n := range requests {
		name := fmt.Sprint(n, padding)
		q := Request{Name: name, User: address(n), UserAgent: name, Work: time.Millisecond, Sent: true}
		if n%20 == 0 {
			q.User = "ada"
		}
		r.Record(&q, now.Add(time.Duration(n)*1250*time.Microsecond))
	}
	if after := heapBytes(); after > before+2<<20 {
		t.Errorf("the heap has grown by %d bytes", after-before)
	}
	if top := r.Report(now.Add(250 * time.Second)).Users[0]; top.Name != "ada" || top.Requests != requests/20 {
		t.Errorf("the top user is %+v", top)
	}
}
