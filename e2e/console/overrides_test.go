package console_test

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/aquifer-fleet/aquifer/node/client"
)

// withFile returns the setting for a YAML file with the given text.
func withFile(t *testing.T, format string, args ...any) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "aquifer.yaml")
	check(t, os.WriteFile(path, fmt.Appendf(nil, format, args...), 0o600))
	return "CONFIG_PATH=" + path
}

func startBackend(t *testing.T) *httptest.Server {
	s := httptest.NewServer(http.HandlerFunc(serveTarget))
	t.Cleanup(s.Close)
	return s
}

// intercept makes the page's requests pass through a function of (url, options, send).
func (p page) intercept(function string) {
	p.t.Helper()
	evaluate[bool](p, `((send) => { window.fetch = (url, options) =>
		(`+function+`)(String(url), options, () => send(url, options)); return true; })(window.fetch)`)
}

// centerOf returns the position of an element in the window.
func (p page) centerOf(selector string) (x, y float64) {
	p.t.Helper()
	p.waitFor(fmt.Sprintf("document.querySelector(%q)", selector))
	at := evaluate[[]float64](p, fmt.Sprintf(
		"((r) => [r.x + r.width / 2, r.y + r.height / 2])(document.querySelector(%q).getBoundingClientRect())", selector))
	return at[0], at[1]
}

func (n *testNode) wantPausedBackends(want string) {
	n.t.Helper()
	list, err := n.client.ListTargets(n.t.Context())
	check(n.t, err)
	var got []string
	for _, b := range list.Backends {
		got = append(got, b.PoolID+"/"+b.Name)
	}
	if strings.Join(got, ", ") != want {
		n.t.Errorf("paused are %q, want %q", got, want)
	}
}

func TestARouteThatIsDownIsAFaultAtEveryNode(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("starts Chromium")
	}
	binary := aquifer(t)
	a, b := startBackend(t), startBackend(t)
	ord, _ := startRegions(t, withFile(t, "routes: {llm: {urls: [%q, %q], max_wait: 1s}}", a.URL, b.URL))
	ord[0].completeAs("ada", "")
	a.Close()
	b.Close()
	for range 3 {
		ord[0].completeAs("ada", "")
	}
	p := openConsole(ord[0], "")
	for _, n := range ord {
		check(t, chromedp.Do(p.ctx, chromedp.Navigate(n.url+"/console/")))
		p.see("Fault: Route llm is down")
		p.visit("#/traffic")
		p.waitFor(`document.querySelector(".route-traffic .notice.bad")?.innerText.includes("llm is down")`)
		p.visit("#/targets")
		p.waitFor(`document.querySelector('tr[data-key="pool:llm"] .badge')?.innerText === "down"`)
		p.visit("#/routes")
		p.waitFor(`document.querySelectorAll('[data-label=Health] .badge.bad').length === 2`)
		out, err := exec.Command(binary, "fleet", "--server", n.url).Output()
		if err == nil || !strings.Contains(string(out), "Route llm is down") {
			t.Errorf("aquifer fleet: %v\n%s", err, out)
		}
	}
}

func TestThePauseOfALoopbackHostNamesItsReach(t *testing.T) {
	t.Parallel()
	backend := startBackend(t)
	host := backend.Listener.Addr().String()
	ord, _ := startRegions(t, withFile(t, "routes: {llm: {backends: [{name: gpu, url: %q}]}}", backend.URL))
	ord[0].submitAsMany(1, client.Submission{URL: backend.URL})
	p := openConsole(ord[0], "#/targets")
	p.press("[role=switch]")
	p.see("4 nodes of the fleet")
	p.press(`[aria-label="Pause ` + host + `"]`)
	p.see("Paused "+host+" on this node", "is another server at each node", "paused on 1 node")
	ord[1].expect("POST", "/targets/"+host+"/pause?scope=fleet", `"only_this_node":true`)
}

func TestANoticeResumesOnlyItsBackend(t *testing.T) {
	t.Parallel()
	const backends = `{backends: [{name: gpu, url: "http://gpu.example.com"}]}`
	n := startNode(t, withFile(t, "routes: {one: %s, two: %[1]s, gpu: {url: 'http://api.example.com'}}", backends))
	for _, path := range []string{"gpu/pause?route=one", "gpu/pause?route=two", "gpu/pause"} {
		n.expect("POST", "/targets/"+path, "paused")
	}
	p := openConsole(n, "")
	p.see("aquifer targets resume gpu --route one")
	p.press(`[aria-label="Resume it: gpu of route one"]`)
	p.see("Resumed backend gpu of route one")
	n.wantPausedBackends("two/gpu")
	n.expect("GET", "/targets/api.example.com", `"state":"paused"`)
	p.visit("#/routes")
	p.waitFor(`document.querySelector('[data-key=gpu] header .badge')?.innerText === "paused"`)
}

func TestNothingChangesUnderThePointer(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	n.submit(2, client.Submission{UserID: "ada", URL: "http://b.example.com/"})
	p := openConsole(n, "#/targets")
	x, y := p.centerOf(`[aria-label="Pause b.example.com"]`)
	p.intercept(`(url, options, send) => (window.posts = (window.posts ?? 0) + (options.method === "POST"), send())`)
	check(t, chromedp.Do(p.ctx, chromedp.MouseClickXY(x, y)))
	x, y = p.centerOf(`[aria-label="Resume b.example.com"]`)
	check(t, chromedp.Do(p.ctx, chromedp.MouseClickXY(x, y, chromedp.ClickCount(2))))
	if posts := evaluate[int](p, "window.posts"); posts != 1 {
		t.Errorf("a double click has sent %d changes", posts)
	}

	p.visit("#/")
	const button = `[aria-label="Resume it: b.example.com"]`
	x, y = p.centerOf(button)
	evaluate[float64](p, `(Date.now = ((t) => () => t)(Date.now()), 0)`) // the pointer never rests
	check(t, chromedp.Do(p.ctx, chromedp.MouseEvent("mouseMoved", x, y)))
	n.expect("POST", "/targets/a.example.com/pause", "paused")
	p.intercept(`async (url, options, send) => {
		const response = await send();
		window.polls += window.polls > 0 ? url.includes("/targets") : url.includes("fleet/health");
		return response;
	}`)
	evaluate[bool](p, `(window.polls = 0, dispatchEvent(new Event("reload")))`)
	p.waitFor("window.polls > 3")
	if _, now := p.centerOf(button); now != y {
		t.Errorf("the button has moved from %v to %v", y, now)
	}
	check(t, chromedp.Do(p.ctx, chromedp.MouseEvent("mouseMoved", 1, 1)))
	p.see("a.example.com was paused")
}

func TestAPauseHasTheScopeOnTheScreenAndAnHonestOutcome(t *testing.T) {
	t.Parallel()
	ord, ams := startRegions(t)
	for _, host := range []string{"a.example.com", "b.example.com"} {
		ord[0].submitAsMany(1, client.Submission{URL: "http://" + host})
	}
	p := openConsole(ord[0], "#/targets")
	p.see("a.example.com", "b.example.com")
	p.intercept(`async (url, options, send) => {
		if (url.includes("scope=fleet") || url.includes("a.example.com/pause")) await new Promise(() => {});
		const response = await send();
		if (url.includes("/pause")) throw new TypeError("the response is lost");
		return response;
	}`)
	p.press("[role=switch]")
	p.press(`[aria-label="Pause a.example.com"]`)
	p.press(`[aria-label="Pause b.example.com"]`)
	p.see("outcome is unknown")
	ord[1].expect("GET", "/targets/b.example.com", `"state":"paused"`)
	ams[0].expect("GET", "/targets/b.example.com", "no target has the host")
}

func TestLimitsKeepTheOverridesThatTheOperatorHasNotReplaced(t *testing.T) {
	t.Parallel()
	ord, _ := startRegions(t)
	ord[0].submitAsMany(1, client.Submission{URL: "http://api.example.com/"})
	limits := client.TargetLimits{RPS: new(5.0), TTLSeconds: 3600}
	_, err := ord[1].client.LimitTarget(t.Context(), "api.example.com", limits)
	check(t, err)
	p := openConsole(ord[0], "#/targets")
	p.press(`[aria-label="Limits of api.example.com"]`)
	p.see("1 of 2 nodes: 5/s, until")
	p.press("dialog button:last-child")
	p.waitFor(`document.querySelector("dialog [name=replace]:invalid")`)
	ord[1].expect("GET", "/targets", `"ordered":{"rps":5,"until"`)
	p.keys(" ") // the browser has focused the checkbox
	p.focus("dialog [name=rps]")
	p.keys("3\t\t600\r")
	p.see("Limited api.example.com to rps 3 in region ord")
	p.waitFor(`/(^|\s)3\/s/.test(document.body.innerText)`) // and not a rate such as 0.3/s

	p.waitFor(`!document.querySelector("dialog")`)
	p.press(`[aria-label="Limits of api.example.com"]`)
	p.focus("dialog [name=max_concurrent]")
	p.keys("2\r")
	p.see("rps 3, max_concurrent 2")
	ord[1].expect("GET", "/targets", `"ordered":{"rps":3,"max_concurrent":2,"until"`)
}

func TestThePauseOfABackendWarnsOfAnotherRegion(t *testing.T) {
	t.Parallel()
	ord, _ := startRegions(t, withFile(t, `routes: {llm: {backends: [{name: gpu, url: "http://gpu.example.com"}]}}`))
	p := openConsole(ord[0], "#/routes")
	p.press(`[aria-label="Pause gpu"]`)
	p.see("Paused backend gpu of route llm in region ord", "still in use in region ams")
}

func TestThePauseOfAHostChangesOnlyWhatItNames(t *testing.T) {
	t.Parallel()
	n := startNode(t, withFile(t, `routes:
  llm: {backends: [{name: gpu, url: "http://api.example.com"}]}
  api: {url: "http://api.example.com"}`))
	n.submit(1, client.Submission{UserID: "ada", URL: "http://api.example.com/"})
	n.expect("POST", "/targets/gpu/pause", "paused")
	p := openConsole(n, "#/targets")
	p.press(`[aria-label="Pause api.example.com"]`)
	p.see("Paused api.example.com and its route api")
	p.press(`[aria-label="Resume api.example.com"]`)
	p.see("Resumed api.example.com", "backend gpu of route llm has the same address, and is still paused")
	n.wantPausedBackends("llm/gpu")

	p.intercept(`(url, options, send) => url.includes("fleet/health") ? Response.json({down_hosts: [{partial: true, routes: ["api"],
		host: "api.example.com", target: "http://api.example.com", jobs: 5, webhooks: 0, since: 1, until: 2, nodes: ["a"]}]})
		: send()`)
	p.visit("#/")
	p.press(".notice .actions button")
	p.see("Only a path is down", "the calls of the route api")
	n.expect("GET", "/targets/api.example.com", `"state":"running"`)
	p.confirm("Paused api.example.com and its route api")
}

func TestPagesShowADrainedRegionAndTheWorkOfAllNodes(t *testing.T) {
	t.Parallel()
	ord, ams := startRegions(t, withFile(t, `routes:
  llm: {url: "http://models.example.com"}
  many: {urls: ["http://gpu.example.com"]}`))
	ord[0].expect("POST", "/targets/pool@many/pause?scope=region", "paused")
	ams[0].expect("POST", "/targets/models.example.com/pause?scope=fleet", "paused")
	ord[0].submitAsMany(2, client.Submission{PoolID: "many"})
	ams[1].completeAs("ada", "respond-async")
	p := openConsole(ord[0], "#/pools")
	p.see("backlog 20", "paused")
	p.visit("#/users")
	p.waitFor(tile("Waiting now") + `?.startsWith("1")`)

	_, err := ord[0].client.DrainRegion(t.Context(), "ams", false)
	check(t, err)
	p.visit("#/regions")
	p.waitFor(`document.querySelector("svg.fleet")?.ariaLabel === "ams: drained, ord: live"`)
	p.see("models.example.com was paused", "Resume it")
}

func TestPausedJobsCountAfterARestart(t *testing.T) {
	t.Parallel()
	listeners := []net.Listener{listen(t), listen(t)}
	dir := t.TempDir()
	start := func(i int) *testNode {
		return startNodeAt(t, listeners[i], // without a peer secret, a node keeps its jobs when it stops
			"AQUIFER_CLUSTER_ENABLED=true", fmt.Sprint("AQUIFER_CLUSTER_SELF_ID=n", i), "AQUIFER_CLUSTER_SELF_ADDR=SELF",
			fmt.Sprintf("AQUIFER_CLUSTER_MEMBERS=n0=http://%s,n1=http://%s", listeners[0].Addr(), listeners[1].Addr()),
			fmt.Sprint("DB_PATH=", dir, "/", i))
	}
	a, b := start(0), start(1)
	eventually(t, func() error { return a.client.Ready(t.Context()) })
	s := client.Submission{URL: "http://api.example.com/"}
	a.submitAsMany(1, s)
	a.expect("POST", "/targets/models.example.com/pause?scope=region", "paused")
	for i := range 20 {
		a.completeAs(fmt.Sprint("user-", i%10), "respond-async")
	}
	p := openConsole(a, "")
	p.waitFor(`(await (await fetch("/stats?scope=region")).json()).backlog === 20`)
	a.down.Store(true)
	b.down.Store(true)
	a.submitAsMany(10, s)
	p.see("at n0, n1: 100 jobs")
	p.press(`[aria-label="Pause it: api.example.com"]`)
	p.confirm("Paused api.example.com")

	b.stop()
	var err error
	listeners[1], err = net.Listen("tcp", listeners[1].Addr().String())
	check(t, err)
	b = start(1)
	eventually(t, func() error { return b.client.Ready(t.Context()) })
	p = openConsole(a, "")
	p.see("at n0, n1: 100 jobs")
	p.visit("#/users")
	p.waitFor(tile("Waiting now") + `?.startsWith("20")`)
}

func TestAWrittenRateIsNoDefault(t *testing.T) {
	t.Parallel()
	n := startNode(t, withFile(t, "upstreams: {api.example.com: {rpm: 120}}"))
	n.submit(1, client.Submission{UserID: "ada", URL: "http://api.example.com/"})
	n.expect("GET", "/targets", `"rps":{"effective":2,"configured":2,"source":"configured"}`)
}
