package fleet_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// hostRoutes has a route that shares the queue of api.test, and two with queues of their own.
const hostRoutes = `
routes:
  plain: {url: 'http://api.test'}
  listed: {urls: ['http://api.test'], max_concurrent: 500}
  checked: {url: 'http://api.test', health_path: /up}
`

// hostWays are the ways in which a request reaches api.test. Each is the first segment of its requests' paths.
var hostWays = []string{"jobs", "proxy", "plain", "listed", "checked", "async", "pool"}

// post sends a request to a node, and returns the response's headers once its body has ended.
func (f *totalsFleet) post(n *nodetest.Node, path, body string, header ...string) http.Header {
	req, _ := http.NewRequestWithContext(f.ctx, http.MethodPost, n.URL()+path, strings.NewReader(body))
	for pair := range slices.Chunk(header, 2) {
		req.Header.Set(pair[0], pair[1])
	}
	resp, err := f.Transport("caller.test").RoundTrip(req)
	if err != nil {
		return nil
	}
	defer resp.Body.Close()
	_, _ = io.Copy(io.Discard, resp.Body)
	return resp.Header
}

func (f *totalsFleet) proxy(n *nodetest.Node, user, path string) (relayed bool) {
	const job = `{"user_id": %q, "idempotent_key": %q, "method": "POST", "url": %q}`
	return f.post(n, "/proxy", fmt.Sprintf(job, user, path, f.api.URL(path))).Get("X-Aquifer-Target-Response") != ""
}

// sendBy keeps the given number of requests waiting at a node, for one of the hostWays.
func (f *totalsFleet) sendBy(way string, n *nodetest.Node, open int, pause time.Duration) (stop func()) {
	prefix, user := fmt.Sprint("/", way, "/", n.Name, "/", time.Now().UnixNano()), f.userAt(n)
	pool := strings.ReplaceAll(prefix, "/", "")
	if way == "pool" {
		member := client.Registration{MemberID: "m", Address: f.api.URL(prefix), CapacityRPS: 1e6, HeartbeatIntervalSeconds: 3600}
		if err := n.Client().RegisterMember(f.ctx, pool, member); err != nil {
			f.t.Fatal(err)
		}
	}
	var sent atomic.Int64
	send := func(ctx context.Context) {
		switch waiting := sent.Load() - f.counter(prefix).Load(); way {
		case "proxy":
			f.proxy(n, user, fmt.Sprint(prefix, "/", sent.Add(1)))
		case "jobs", "pool":
			s := client.Submission{UserID: user, Method: "POST", URL: f.api.URL(prefix)}
			if way == "pool" {
				s.URL, s.PoolID = "", pool
			}
			if waiting < int64(open) {
				s.IdempotentKey = fmt.Sprint(prefix, "/", sent.Add(1))
				_, _ = n.Client().Submit(ctx, s)
			}
		case "async":
			if waiting < int64(open) {
				sent.Add(1)
				f.post(n, "/via/listed"+prefix, "", "Prefer", "respond-async")
			}
		default:
			f.post(n, "/via/"+way+prefix, "")
		}
	}
	var stops []func()
	for range open {
		stops = append(stops, f.repeat(pause, send))
	}
	return func() {
		for _, stop := range stops {
			stop()
		}
	}
}

// work returns the requests that api.test has got, without the nodes' own checks.
func (f *totalsFleet) work() []nodetest.Request {
	return slices.DeleteFunc(f.api.Requests(), func(r nodetest.Request) bool { return r.Method != http.MethodPost })
}

// mostAtOnce returns how many of the requests were without a response at one time. It leaves out those that have got
// none, as after the death of their node.
func mostAtOnce(requests []nodetest.Request) (most int) {
	var open []time.Time
	for _, r := range requests {
		open = slices.DeleteFunc(open, func(end time.Time) bool { return !end.After(r.At) })
		open = append(open, r.AnsweredAt)
		most = max(most, len(open))
	}
	return most
}

func countByWay(requests []nodetest.Request) map[string]int {
	counts := map[string]int{}
	for _, r := range requests {
		counts[strings.Split(r.Path, "/")[1]]++
	}
	return counts
}

func playAlone(t *testing.T, file string, play func(*testing.T, *totalsFleet, *nodetest.Node)) {
	t.Helper()
	playTotals(t, totalsPlan{sizes: []int{1}, file: file}, func(t *testing.T, f *totalsFleet) { play(t, f, f.nodes[0]) })
}

func TestAllWaysToAHostShareItsLimitInTurns(t *testing.T) {
	for limit, slots := range map[string]int{
		"rps: 1000, max_concurrent: 2": 2, "rps: 10, max_concurrent: 50": 50, "rps: 1000, max_concurrent: 50, cost_per_minute: 600": 50,
	} {
		t.Run(limit, func(t *testing.T) {
			playAlone(t, "upstreams: {api.test: {"+limit+"}}"+hostRoutes, func(t *testing.T, f *totalsFleet, n *nodetest.Node) {
				f.respondAfter(200 * time.Millisecond)
				for _, way := range hostWays {
					f.sendBy(way, n, 3, 100*time.Millisecond)
				}
				time.Sleep(8 * time.Second)
				got := f.work()
				if len(got) < 76 || mostInASecond(got) > 11 || mostAtOnce(got) > slots {
					t.Errorf("%d requests in 8 s, at most %d a second and %d at once", len(got), mostInASecond(got), mostAtOnce(got))
				}
				for _, way := range hostWays {
					if counts := countByWay(got); counts[way] < 3 {
						t.Errorf("%s has had too few turns: %v", way, counts)
					}
				}
			})
		})
	}
}

func TestWaitingClientPassesTheBacklogOfItsHost(t *testing.T) {
	playAlone(t, "upstreams: {api.test: {rps: 100, max_concurrent: 1}}"+hostRoutes, func(t *testing.T, f *totalsFleet, n *nodetest.Node) {
		f.respondAfter(2 * time.Second)
		f.sendBy("jobs", n, 10, time.Second)
		f.sendBy("async", n, 10, time.Second)
		for name, call := range map[string]func() bool{
			"POST /proxy": func() bool { return f.proxy(n, n.Name, "/proxy") },
			"a route":     func() bool { return f.post(n, "/via/checked/call", "") != nil },
		} {
			time.Sleep(5 * time.Second)
			began := time.Now()
			if relayed := call(); !relayed || time.Since(began) > 4*time.Second {
				t.Errorf("%s took %v, and its response was relayed: %v", name, time.Since(began), relayed)
			}
		}
	})
}

func TestProxyJoinsTheQueueOfAHostThatStaysFull(t *testing.T) {
	playAlone(t, "upstreams: {api.test: {max_concurrent: 1}}"+hostRoutes, func(t *testing.T, f *totalsFleet, n *nodetest.Node) {
		f.respondAfter(10 * time.Second)
		go f.post(n, "/via/listed/slow", "")
		time.Sleep(time.Second)
		began := time.Now()
		p, err := n.Client().Proxy(f.ctx, client.Submission{UserID: "ada", IdempotentKey: "k", Method: "POST", URL: f.api.URL("/proxy")})
		if err != nil || p.Events == nil || time.Since(began) != 3*time.Second {
			t.Fatalf("got %+v and %v after %v, want the job's events after 3 s", p, err, time.Since(began))
		}
		defer p.Close()
		n.WaitIdle()
		if got := f.work(); len(got) != 2 || mostAtOnce(got) != 1 {
			t.Errorf("%d requests, and %d at once", len(got), mostAtOnce(got))
		}
	})
}

func TestDefaultsDoNotCoverProxyOrTheBackendsOfRoutes(t *testing.T) {
	file := "defaults: {max_concurrent: 1}\nupstreams: {api.test: {rps: 1000}}" + hostRoutes
	playAlone(t, file, func(t *testing.T, f *totalsFleet, n *nodetest.Node) {
		f.respondAfter(time.Second)
		f.sendBy("proxy", n, 3, time.Minute)
		f.sendBy("listed", n, 3, time.Minute)
		time.Sleep(2 * time.Second)
		if got := mostAtOnce(f.work()); got != 6 {
			t.Errorf("%d requests at once, want all 6", got)
		}
	})
}

func TestCallGoesToTheBackendWhoseHostHasRoom(t *testing.T) {
	file := "upstreams: {api.test: {max_concurrent: 1}}\nroutes: {listed: {urls: ['http://api.test', 'http://private.test'], max_concurrent: 50}}"
	playAlone(t, file, func(t *testing.T, f *totalsFleet, n *nodetest.Node) {
		f.respondAfter(time.Minute)
		f.sendBy("listed", n, 6, time.Hour)
		time.Sleep(time.Second)
		if limited, other := len(f.work()), countByWay(f.private.Requests())["listed"]; limited != 1 || other != 5 {
			t.Errorf("%d calls at the limited host and %d at the other, want 1 and 5", limited, other)
		}
	})
}

func TestRouteDoesNotRaiseThePaceOfPlainJobs(t *testing.T) {
	const quota = "X-RateLimit-Remaining"
	for name, c := range map[string]struct {
		route, header string
		takes         time.Duration
		least, most   int // jobs in 5 s
	}{
		"the default rate":        {"", "X", 0, 10, 11},
		"the default concurrency": {", rps: 100", "X", time.Second, 5, 6},
		"written limits":          {", rps: 100, max_concurrent: 12", "X", time.Second, 30, 30},
		"a reported quota":        {"", quota, 0, 30, 30},
	} {
		t.Run(name, func(t *testing.T) {
			playAlone(t, "routes: {plain: {url: 'http://api.test'"+c.route+"}}", func(t *testing.T, f *totalsFleet, n *nodetest.Node) {
				f.api.Reply(nodetest.Status(200).With(c.header, "5000").With("X-RateLimit-Reset", "60").Late(c.takes))
				for i := range 30 {
					s := client.Submission{UserID: fmt.Sprint("u", i%3), IdempotentKey: fmt.Sprint(i), Method: "POST", URL: f.api.URL(fmt.Sprint("/u", i%3))}
					if _, err := n.Client().Submit(f.ctx, s); err != nil {
						t.Fatal(err)
					}
				}
				for range 8 {
					go f.post(n, "/via/plain/call", "")
					go f.post(n, "/via/plain/call", "", "Prefer", "respond-async")
				}
				time.Sleep(5 * time.Second)
				got := countByWay(f.work())
				jobs := []int{got["u0"], got["u1"], got["u2"]}
				if sum := jobs[0] + jobs[1] + jobs[2]; sum < c.least || sum > c.most || slices.Max(jobs)-slices.Min(jobs) > 1 {
					t.Errorf("three users have had %v jobs, want %d to %d in equal parts", jobs, c.least, c.most)
				}
				if got["call"] != 16 {
					t.Errorf("%d of the route's 16 calls were sent", got["call"])
				}
			})
		})
	}
}

// userAt returns a user whose jobs a node owns.
func (f *totalsFleet) userAt(n *nodetest.Node) string {
	if len(f.in(fixture.RegionOfNode(n.Name))) == 1 {
		return n.Name
	}
	return (&fixture.Cluster{Stage: &fixture.Stage{T: f.t}}).TenantOf(n)
}

func TestRegionsTakeTurnsAtTheOnlyBackendOfARoute(t *testing.T) {
	const file = "routes: {checked: {url: 'http://api.test', health_path: /up, max_concurrent: 1}}"
	playTotals(t, totalsPlan{sizes: []int{1, 1}, file: file, latency: 40 * time.Millisecond}, func(t *testing.T, f *totalsFleet) {
		f.respondAfter(500 * time.Millisecond)
		for _, n := range f.nodes {
			f.sendBy("checked", n, 2, 10*time.Millisecond)
		}
		time.Sleep(8 * time.Second)
		got := f.work()
		ofOrd := len(slices.DeleteFunc(slices.Clone(got), func(r nodetest.Request) bool { return !strings.Contains(r.Path, "ord") }))
		if mostAtOnce(got) != 1 || min(ofOrd, len(got)-ofOrd) < 4 {
			t.Errorf("%d requests, %d of them from ord, and %d at once", len(got), ofOrd, mostAtOnce(got))
		}
	})
}

func TestProxyDoesNotStarveWorkAtALimitThatItIgnores(t *testing.T) {
	for name, file := range map[string]string{
		"slots": "upstreams: {api.test: {rps: 20}}",
		"rate":  "upstreams: {api.test: {max_concurrent: 20}}",
		"cost":  "upstreams: {api.test: {rps: 20, max_concurrent: 20}}\ndefaults: {cost_per_minute: 120}",
	} {
		t.Run(name, func(t *testing.T) {
			playAlone(t, file, func(t *testing.T, f *totalsFleet, n *nodetest.Node) {
				f.respondAfter(500 * time.Millisecond)
				for range 3 {
					f.sendBy("proxy", n, 1, time.Millisecond)
					time.Sleep(150 * time.Millisecond)
				}
				f.sendBy("jobs", n, 3, 100*time.Millisecond)
				time.Sleep(5 * time.Second)
				if got := countByWay(f.work()); got["jobs"] < 9 || got["jobs"] > 11 || got["proxy"] < 27 {
					t.Errorf("got %v, want two jobs and six direct attempts a second", got)
				}
			})
		})
	}
}

func TestNodesThatTakeTurnsShowOneSlotTogether(t *testing.T) {
	playTotals(t, totalsPlan{sizes: []int{2}, file: oneAtATime}, func(t *testing.T, f *totalsFleet) {
		f.respondAfter(500 * time.Millisecond)
		f.keepBusy("ord", f.api)
		time.Sleep(4 * time.Second)
		list, err := f.nodes[0].Client().TargetsIn(f.ctx, client.ScopeRegion)
		if err != nil || len(list.Targets) != 1 {
			t.Fatalf("got %+v, %v", list, err)
		}
		if got := list.Targets[0]; got.MaxConcurrent.Effective != 1 || got.Bottleneck.RPS > 2.1 || got.DrainMS < 10_000 {
			t.Errorf("got %+v, want one slot for two jobs a second", got)
		}
	})
}
