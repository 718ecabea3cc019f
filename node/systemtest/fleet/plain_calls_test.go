package fleet_test

import (
	"net/http"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// runRoute plays a scene on a cluster whose route "api" has the given settings.
func runRoute(t *testing.T, size int, settings string, scene func(t *testing.T, r *fixture.Cluster)) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "aquifer.yaml")
	fixture.RunCluster(t, "static", size, func(t *testing.T, r *fixture.Cluster) {
		for _, r.Node = range r.Nodes {
			r.LoadYAML(path, "routes: {api: {"+settings+"}}")
		}
		scene(t, r)
	}, func(c *node.Config) { c.ConfigPath = path })
}

// startAtEach starts a call with the same API key at each node.
func startAtEach(r *fixture.Cluster, path, body string, headers ...string) (calls []*fixture.ViaCall) {
	for _, r.Node = range r.Nodes {
		calls = append(calls, r.PostPlain(path, body, append([]string{"Authorization", "Bearer app"}, headers...)...))
	}
	return calls
}

// senders returns how many nodes run such calls, once all have exchanged their reports.
func senders(r *fixture.Cluster, path, body string, headers ...string) int {
	fixture.WantAllServed(r.T, startAtEach(r, path, body, headers...))
	time.Sleep(5 * time.Second)
	nodes := make(map[string]bool)
	for i, c := range startAtEach(r, path, body, headers...) {
		owner := c.Want(r.T, 200, "").Header.Get("X-Aquifer-Cluster-Owner")
		if owner == "" {
			owner = r.Nodes[i].Name
		}
		nodes[owner] = true
	}
	return len(nodes)
}

func TestPlainCallRunsWhereItArrivesWithoutALimit(t *testing.T) {
	const url = `url: "http://target.test"`
	for settings, want := range map[string]int{
		url: 3, url + ", api: http": 3, url + ", rps: 50": 1, url + ", max_concurrent: 50": 1, url + ", resume_for: 60": 1,
		url + ", users: {ada: {max_concurrent: 2}}": 1,
	} {
		runRoute(t, 3, settings, func(t *testing.T, r *fixture.Cluster) {
			if got := senders(r, "/items", "{}"); got != want {
				t.Errorf("%s: %d nodes send; want %d", settings, got, want)
			}
		})
	}
}

func TestCallThatNeedsOneSenderKeepsItWithoutALimit(t *testing.T) {
	runRoute(t, 3, `url: "http://target.test"`, func(t *testing.T, r *fixture.Cluster) {
		for name, got := range map[string]int{
			"a model call":       senders(r, "/v1/chat/completions", `{"model":"m","messages":[]}`),
			"an idempotency key": senders(r, "/items", "{}", "Idempotency-Key", "k"),
			"an MCP session":     senders(r, "/mcp", "{}", "Mcp-Session-Id", "s"),
		} {
			if got != 1 {
				t.Errorf("%s: %d nodes send", name, got)
			}
		}
	})
}

func TestRejectionGivesARouteOneSenderForAWhile(t *testing.T) {
	runRoute(t, 3, `url: "http://target.test"`, func(t *testing.T, r *fixture.Cluster) {
		senders(r, "/items", "{}")
		r.Target.Reply(nodetest.Status(429), nodetest.Text("done"))
		if got := senders(r, "/items", "{}"); got != 1 {
			t.Errorf("after a rejection, %d nodes send", got)
		}
		time.Sleep(10 * time.Minute)
		if got := senders(r, "/items", "{}"); got != 3 {
			t.Errorf("later, %d nodes send", got)
		}
	})
}

// windowLimit is a limit on calls that a backend reports only by rejecting them.
type windowLimit struct {
	calls      int
	window     time.Duration
	statesWait bool
}

// limitedBackend enforces a windowLimit.
type limitedBackend struct {
	windowLimit

	mu       sync.Mutex
	began    time.Time
	accepted int
	rejected int
}

func (b *limitedBackend) reply(r nodetest.Request) nodetest.Reply {
	if r.Method != http.MethodPost { // a health check
		return nodetest.Text("up")
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if time.Since(b.began) >= b.window {
		b.began = time.Now()
		b.accepted = 0
	}
	if b.accepted < b.calls {
		b.accepted++
		return nodetest.Text("done").Late(20 * time.Millisecond)
	}
	b.rejected++
	rejection := nodetest.Status(http.StatusTooManyRequests).Late(5 * time.Millisecond)
	if !b.statesWait {
		return rejection
	}
	left := b.window - time.Since(b.began)
	return rejection.With("Retry-After", strconv.Itoa(int(left.Seconds())+1))
}

// rejectionsOfBurst sends a burst to a route whose backend has had no limit so far. All calls must succeed.
func rejectionsOfBurst(t *testing.T, size int, settings string, limit windowLimit) int {
	t.Helper()
	b := &limitedBackend{windowLimit: limit}
	runRoute(t, size, settings, func(t *testing.T, r *fixture.Cluster) {
		senders(r, "/items", "{}")
		r.Target.Answer(b.reply)
		var calls []*fixture.ViaCall
		for i := range 90 {
			r.Node = r.Nodes[i%size]
			calls = append(calls, r.PostPlain("/items", "{}", "Authorization", "Bearer app"))
		}
		fixture.WantAllServed(t, calls)
	})
	return b.rejected
}

func TestBackendThatBeginsToRejectGetsAboutAsMuchAsFromOneNode(t *testing.T) {
	for _, settings := range []string{
		`url: "http://target.test"`, `url: "http://target.test", api: http`, `urls: ["http://target.test"], health_path: /up`,
	} {
		for _, limit := range []windowLimit{{20, time.Second, true}, {45, time.Minute, false}} {
			alone := rejectionsOfBurst(t, 1, settings, limit)
			if got := rejectionsOfBurst(t, 3, settings, limit); got > alone*5/4+15 {
				t.Errorf("%s, %+v: %d rejections, and %d with one node", settings, limit, got, alone)
			}
		}
	}
}

func TestCallThatMovesToItsOwnerKeepsItsBodyAndItsWait(t *testing.T) {
	for _, settings := range []string{`url: "http://target.test"`, `url: "http://target.test", api: http`} {
		runRoute(t, 3, settings, func(t *testing.T, r *fixture.Cluster) {
			senders(r, "/items", "{}")
			began := time.Now()
			r.Target.Answer(func(q nodetest.Request) nodetest.Reply {
				if time.Since(began) < 30*time.Second {
					return nodetest.Status(429).With("Retry-After", "30")
				}
				return nodetest.Text(q.Header.Get("X-Colour") + string(q.Body))
			})
			before := len(r.Target.Requests())
			for _, c := range startAtEach(r, "/items", `{"a":1}`, "X-Colour", "red") {
				c.Want(t, 200, `red{"a":1}`)
			}
			if sent := len(r.Target.Requests()) - before; sent != 6 {
				t.Errorf("%s: the three calls were sent %d times", settings, sent)
			}
		})
	}
}

func TestMovedCallKeepsItsMaxWait(t *testing.T) {
	for _, settings := range []string{"max_wait: 10", "max_wait: 10, api: http"} {
		runRoute(t, 3, `url: "http://target.test", `+settings, func(t *testing.T, r *fixture.Cluster) {
			senders(r, "/items", "{}")
			r.Target.Reply(nodetest.Status(429).With("Retry-After", "4"))
			for _, c := range startAtEach(r, "/items", "{}") {
				if c.Want(t, 429, "").Took > 10*time.Second {
					t.Errorf("%s: the call took %v", settings, c.Took)
				}
			}
		})
	}
}

func TestMovedCallCountsOnce(t *testing.T) {
	for _, settings := range []string{`url: "http://target.test"`, `url: "http://target.test", api: http`} {
		runRoute(t, 3, settings, func(t *testing.T, r *fixture.Cluster) {
			senders(r, "/items", "{}")
			r.Target.Reply(nodetest.Status(429), nodetest.Status(429), nodetest.Status(429), nodetest.Text("done"))
			fixture.WantAllServed(t, startAtEach(r, "/items", "{}"))
			time.Sleep(time.Minute)
			report, err := r.Node.Client().Usage(t.Context(), client.UsageQuery{Route: "api"})
			if err != nil || len(report.Usage) != 1 || report.Usage[0].Calls != 9 || report.Usage[0].Failures != 0 {
				t.Errorf("%s: got %+v, %v; want 9 calls and no failure", settings, report.Usage, err)
			}
		})
	}
}

func TestWaitingCallsObeyANewLimitTogether(t *testing.T) {
	runRoute(t, 3, `url: "http://target.test", hold_while_down: 1m`, func(t *testing.T, r *fixture.Cluster) {
		senders(r, "/items", "{}")
		r.Target.Reply(nodetest.Text("done").Late(time.Second))
		r.Target.Stop()
		var calls []*fixture.ViaCall
		for range 6 {
			calls = append(calls, startAtEach(r, "/items", "{}")...)
		}
		time.Sleep(2 * time.Second)
		status, _, body := r.Send("PUT", "/targets/target.test/limits?scope=region", strings.NewReader(`{"max_concurrent": 4}`), nil)
		if status != 200 {
			t.Fatalf("got %d: %s", status, body)
		}
		time.Sleep(20 * time.Second)
		r.Target.Start()
		fixture.WantAllServed(t, calls)
		if most := r.Target.MostOpen(); most > 4 {
			t.Errorf("the target had %d calls at once", most)
		}
	})
}
