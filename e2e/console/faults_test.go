package console_test

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/client"
)

// keepCalling sends a user's calls to a node from several clients, until the test ends.
func (n *testNode) keepCalling(path, user string, clients int) {
	ctx, cancel := context.WithCancel(context.Background())
	var calling sync.WaitGroup
	n.t.Cleanup(func() { cancel(); calling.Wait() })
	for range clients {
		calling.Go(func() {
			pace := time.NewTicker(200 * time.Millisecond)
			defer pace.Stop()
			for ; ctx.Err() == nil; <-pace.C {
				req, _ := http.NewRequestWithContext(ctx, http.MethodPost, n.url+path, strings.NewReader("{}"))
				req.Header.Set("X-Aqueduct-User-Id", user)
				if resp, err := http.DefaultClient.Do(req); err == nil {
					resp.Body.Close()
				}
			}
		})
	}
}

func (p page) seeNo(text string) {
	p.t.Helper()
	p.waitFor(fmt.Sprintf("!document.body.innerText.includes(%q)", text))
}

func TestRoutesWhoseCallsFailAreFaults(t *testing.T) {
	t.Parallel()
	n := startNode(t, withFile(t, "routes: {one: {url: 'http://one.example.com'}, two: {urls: ['http://two.example.com']}, "+
		"keyed: {url: 'http://keyed.example.com'}}"))
	p := openConsole(n, "")
	p.see("no faults in the fleet")
	n.keepCalling("/via/one/fail", "ada", 3)
	n.keepCalling("/via/two/fail", "ada", 3)
	n.keepCalling("/via/keyed/unauthorized", "ada", 1)
	p.inspect("failing-routes", "#/", "Route one is failing", "Route two is", "with status 500. Read the backend's log",
		"Route keyed is failing", "with status 401. Check the API key")
	p.seeNo("no faults")
	p.press(`.notice a[href="#/traffic"]`)
	p.see("Top clients", "keyed is failing")
	p.seeNo("keeps up")
	p.inspect("routes-failing", "#/routes", "Route keyed is failing", "requests failed")
}

func TestTroubleInAnotherRegionShowsWithItsTotalLimit(t *testing.T) {
	t.Parallel()
	slow := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { <-time.After(time.Second) }))
	t.Cleanup(slow.Close)
	ord, ams := startRegions(t, withFile(t, "defaults: {rps: 200}\nroutes: {gpu: {url: %q, rps: 100, max_concurrent: 8, shared: true}}", slow.URL))
	p := openConsole(ord[0], "")
	p.see("no faults in the fleet")
	down := client.Submission{URL: "http://down.example.com/"}
	ams[0].submitAsMany(1, down) // jobs wait only for a host that has worked
	p.waitFor(`(await (await fetch("/stats?scope=fleet")).json()).backlog === 0`)
	for _, n := range ams {
		n.down.Store(true)
	}
	ams[0].submitAsMany(4, down)
	p.see("Down in another region: down.example.com")
	p.seeNo("no faults")

	ams[0].keepCalling("/via/gpu/work", "ada", 30)
	p.inspect("overload-elsewhere", "#/", "Overload: Route gpu is overloaded at ams-", "limit is 8 at once", "top client ada")
	p.press(`.notice a[href="#/traffic"]`)
	p.see("in all regions", "In ams, route gpu is overloaded", "limit is 8 at once")
	p.press("[role=switch]")
	p.see("in this region", "No route has had a request")
}

func TestOperatorCommandsNodesAndRegions(t *testing.T) {
	t.Parallel()
	ord, _ := startRegions(t)
	p := openConsole(ord[0], "#/cluster")
	p.see("at ord-2", "at ord-1")
	p.seeNo("ams-1")
	p.press("[role=switch]")
	p.inspect("cluster-fleet", "#/cluster", "ams-1", "at ams-2")
	p.press(`[aria-label="Reload configuration of all nodes"]`)
	p.confirm("Reloaded 4 of 4 nodes")

	p.visit("#/regions")
	p.see("This page always shows all regions")
	p.press(`[aria-label="Drain ams"]`)
	p.confirm("Region ams is draining", "Region ams is drained")
	p.press(`[aria-label="Resume ams"]`)
	p.confirm("Region ams takes work again")
	p.seeNo("Region ams is drained")
}

func TestAbsentNodeKeepsItsRowAndCanBeForgotten(t *testing.T) {
	t.Parallel()
	gone := httptest.NewServer(nil)
	gone.Close()
	n := startNode(t, "AQUIFER_PEER_SECRET=a secret of all the nodes", "AQUIFER_CLUSTER_ENABLED=true",
		"AQUIFER_CLUSTER_SELF_ID=node-a", "AQUIFER_CLUSTER_SELF_ADDR=SELF", "AQUIFER_CLUSTER_MEMBERS=node-a=SELF,node-b="+gone.URL)
	p := openConsole(n, "")
	p.inspect("cluster-absent", "#/cluster", "Node node-b is down", "no holder")
	p.waitFor(tile("Unreachable") + `.startsWith("1")`)
	p.press(`[aria-label="Forget node-b"]`)
	p.confirm("Gave up 0 jobs")
}
