package web_test

import (
	"fmt"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// fourWorkers returns a server on which a page takes 20 ms and a report about 3 s. A poll waits 30 s without a worker. /login starts
// an MCP session with the given ID.
func fourWorkers(session string) http.HandlerFunc {
	workers := make(chan struct{}, 4)
	work := func(d time.Duration) {
		workers <- struct{}{}
		time.Sleep(d)
		<-workers
	}
	var reports atomic.Int64
	return func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/":
			work(time.Millisecond)
		case "/page":
			work(20 * time.Millisecond)
		case "/report":
			work(time.Duration(2500+reports.Add(1)*377%1000) * time.Millisecond)
		case "/poll":
			time.Sleep(30 * time.Second)
		case "/login":
			w.Header().Set("Mcp-Session-Id", session)
		}
	}
}

// callers are the clients of one user, each of which repeats a call.
type callers struct {
	path    string
	clients int
	pause   time.Duration
	headers []string

	mu   sync.Mutex
	took []time.Duration // of the calls that have ended after the warm-up
}

func (c *callers) p90() time.Duration { return c.percentile(90) }

func (c *callers) percentile(p int) time.Duration {
	if len(c.took) == 0 {
		return time.Hour
	}
	return slices.Sorted(slices.Values(c.took))[len(c.took)*p/100]
}

// runCallers starts the users a second apart, and returns when their last calls have ended.
func runCallers(s *fixture.Stage, warmUp, measured time.Duration, users ...*callers) {
	from := time.Now().Add(warmUp)
	until := from.Add(measured)
	var clients sync.WaitGroup
	for _, c := range users {
		headers := append([]string{"X-Aqueduct-User-ID", c.path}, c.headers...)
		for range c.clients {
			clients.Go(func() {
				for ; time.Now().Before(until); time.Sleep(c.pause) {
					call := s.StartViaRequest("POST", "/via/api/"+c.path, "", headers...).Wait()
					if call.Status != http.StatusOK {
						s.T.Errorf("a %s got %d, %v", c.path, call.Status, call.Err)
						return
					}
					if now := time.Now(); now.After(from) && now.Before(until) {
						c.mu.Lock()
						c.took = append(c.took, call.Took)
						c.mu.Unlock()
					}
				}
			})
		}
		time.Sleep(time.Second)
	}
	clients.Wait()
}

// wantPromptPages checks that a user's pages wait only for the next free worker, and that another user's reports keep 0.9 of the server.
// Pages that mostly do not wait may cost the reports one worker.
func wantPromptPages(s *fixture.Stage, warmUp, measured time.Duration, headers ...string) {
	s.T.Helper()
	reports := &callers{path: "report", clients: 30, headers: headers}
	pages := &callers{path: "page", clients: 1, pause: 500 * time.Millisecond, headers: headers}
	runCallers(s, warmUp, measured, reports, pages)
	workers := 4.0
	if pages.percentile(50) < 250*time.Millisecond {
		workers--
	}
	if want := int(0.9 * workers * measured.Seconds() / 3); pages.p90() > 2500*time.Millisecond || len(reports.took) < want {
		s.T.Errorf("the pages' p90 is %v, beside %d reports; want %d", pages.p90(), len(reports.took), want)
	}
}

// playWorkers runs a scene with one such server, as a route's url and as a pool.
func playWorkers(t *testing.T, settings string, scene func(*testing.T, *fixture.Stage)) {
	t.Helper()
	for _, backend := range oneServerAndPool {
		t.Run(backend, func(t *testing.T) {
			fixture.PlayFile(t, fmt.Sprintf("routes: {api: {api: http, %s, %s}}", backend, settings), func(t *testing.T, s *fixture.Stage) {
				defer servePrivately(s, fourWorkers(""))()
				scene(t, s)
			})
		})
	}
}

func TestTimeShareGivesPagesTheNextSlot(t *testing.T) {
	for _, settings := range []string{"max_concurrent: 4", "max_concurrent: 4, rps: 100, learn_limits: false"} {
		playWorkers(t, settings, func(_ *testing.T, s *fixture.Stage) { wantPromptPages(s, 5*time.Second, 30*time.Second) })
	}
}

func TestTimeShareWithAnAdaptiveLimit(t *testing.T) {
	playWorkers(t, "max_concurrent: auto", func(_ *testing.T, s *fixture.Stage) { wantPromptPages(s, 3*time.Minute, 2*time.Minute) })
}

func TestTimeShareGivesShortCallsTheirTime(t *testing.T) {
	playWorkers(t, "max_concurrent: 4", func(t *testing.T, s *fixture.Stage) {
		pages := &callers{path: "page", clients: 8, pause: 100 * time.Millisecond}
		runCallers(s, 0, 27*time.Second, &callers{path: "report", clients: 20}, pages)
		if len(pages.took) < 900 {
			t.Errorf("got %d pages", len(pages.took))
		}
	})
}

func TestTimeShareIgnoresLongPolls(t *testing.T) {
	playWorkers(t, "max_concurrent: auto", func(t *testing.T, s *fixture.Stage) {
		polls, pages := &callers{path: "poll", clients: 40}, &callers{path: "page", clients: 1, pause: 7 * time.Second}
		runCallers(s, 0, 2*time.Minute, polls, pages)
		if longest := slices.Max(pages.took); longest > 1500*time.Millisecond || polls.p90() > 35*time.Second {
			t.Errorf("a page took %v, and the polls' p90 is %v", longest, polls.p90())
		}
	})
}

func TestTimeShareAtASessionsServer(t *testing.T) {
	const file = `routes: {api: {api: http, max_concurrent: 4, urls: ["http://a.test", "http://b.test"]}}`
	fixture.PlayFile(t, file, func(t *testing.T, s *fixture.Stage) {
		defer fixture.StartServer(t, s.Fleet, "a.test", fourWorkers("a"))()
		defer fixture.StartServer(t, s.Fleet, "b.test", fourWorkers("b"))()
		session := s.StartViaRequest("POST", "/via/api/login", "").Want(t, 200, "").Header.Get("Mcp-Session-Id")
		wantPromptPages(s, 5*time.Second, 30*time.Second, "Mcp-Session-Id", session)
	})
}

func TestTimeShareInACluster(t *testing.T) {
	for _, route := range []node.Route{{URL: "http://web.test"}, {URLs: "http://web.test", MaxConcurrent: 4}} {
		route.PlainHTTP = true
		fixture.RunCluster(t, "static", 3, func(t *testing.T, r *fixture.Cluster) {
			defer fixture.StartServer(t, r.Fleet, "web.test", fourWorkers(""))()
			time.Sleep(10 * time.Second) // until the nodes have counted each other
			r.EnterBesideOwner()
			wantPromptPages(r.Stage, 10*time.Second, 30*time.Second)
		}, func(c *node.Config) {
			c.Routes = map[string]node.Route{"api": route}
			c.Targets.Hosts = map[string]node.Target{"web.test": {RPS: 1000, MaxConcurrent: 4, Metering: pace.Metering{LearnLimits: true}}}
		})
	}
}

func TestTimeShareInAnotherRegion(t *testing.T) {
	fixture.PlaySpill(t, []string{"ord", "iad"}, func(t *testing.T, s *fixture.SpillFleet) {
		defer fixture.StartServer(t, s.Fleet, "web.test", fourWorkers(""))()
		time.Sleep(time.Minute)
		wantPromptPages(s.Stage, 10*time.Second, 30*time.Second)
	}, func(c *node.Config) {
		c.Routes = map[string]node.Route{"api": {URLs: "http://web.test", MaxConcurrent: 4, PlainHTTP: true}}
		if c.Regions.Self == "ord" {
			c.Routes["api"] = node.Route{Backends: []node.Backend{{Regions: []string{"all"}}}, PlainHTTP: true}
		}
	})
}
