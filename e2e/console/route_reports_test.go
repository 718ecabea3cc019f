package console_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/client"
)

// startRoute runs a fleet with two routes to a loopback host, whose path /broken responds with 503. It returns the
// owner of app in ord, and the other node there. The route solo has no owner.
func startRoute(t *testing.T) (owner, other *testNode, host string) {
	backend := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/broken" {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	}))
	t.Cleanup(backend.Close)
	const config = "defaults: {rps: 200, max_concurrent: 8}\nroutes: {app: {url: %q, api: http}, solo: {url: %[1]q}}"
	ord, _ := startRegions(t, withFile(t, config, backend.URL))
	if _, body := ord[0].call("GET", "/routes"); strings.Contains(body, `"owner_id":"ord-2"`) {
		ord[0], ord[1] = ord[1], ord[0]
	}
	ord[0].wantCall(true)
	return ord[0], ord[1], backend.Listener.Addr().String()
}

// wantCall checks whether a call to the route app succeeds or waits.
func (n *testNode) wantCall(succeeds bool) {
	n.t.Helper()
	c := http.Client{Timeout: map[bool]time.Duration{true: patience, false: time.Second}[succeeds]}
	resp, err := c.Get(n.url + "/via/app/x")
	if err == nil {
		defer resp.Body.Close()
	}
	if (err == nil && resp.StatusCode == http.StatusOK) != succeeds {
		n.t.Errorf("got %v and %v, want success to be %v", resp, err, succeeds)
	}
}

func TestHeldJobsAreNoFaultOfAWorkingRoute(t *testing.T) {
	t.Parallel()
	owner, other, host := startRoute(t)
	_, cluster := other.call("GET", "/fleet/health")
	id := map[bool]string{true: "ord-1", false: "ord-2"}[strings.Contains(cluster, `"seen_from":"ord-1"`)]
	for i := 0; ; i++ {
		user := fmt.Sprint("user-", i)
		if _, body := other.call("GET", "/cluster/owner?user_id="+user); strings.Contains(body, `"id":"`+id) {
			other.submit(1, client.Submission{UserID: user, URL: "http://" + host + "/works"})
			other.submit(6, client.Submission{UserID: user, URL: "http://" + host + "/broken"})
			break
		}
	}
	p := openConsole(owner, "")
	p.see("Waiting at " + id)
	owner.wantCall(true)
	other.wantCall(true)
	if _, body := owner.call("GET", "/fleet/health"); strings.Contains(body, "Route app is down") {
		t.Errorf("a working route is a fault: %s", body)
	}
	if text := p.text(); strings.Contains(text, "Pause it") || !strings.Contains(text, "console of "+id) {
		t.Errorf("the banner offers a pause that does not reach the jobs:\n%s", text)
	}
	p = openConsole(other, "")
	p.press(`[aria-label$="on this node: ` + host + `"]`)
	p.see("the route app")
	p.confirm("Paused " + host)
}

func TestThePauseOfALoopbackHostSaysWhatHappensToItsRoute(t *testing.T) {
	t.Parallel()
	owner, other, host := startRoute(t)
	pause, resume := "/targets/"+host+"/pause?scope=region&only=host", "/targets/"+host+"/resume?scope=region&only=host"
	want := func(n *testNode, method, path, text string, contains bool) {
		t.Helper()
		if _, body := n.call(method, path); strings.Contains(body, text) != contains {
			t.Errorf("%s: want %q to be present: %v, got %s", path, text, contains, body)
		}
	}
	want(other, "POST", pause, "route app still gets calls through ord-", true)
	want(other, "POST", pause, "route solo still gets calls through the other nodes", true)
	other.wantCall(true)
	want(other, "GET", "/routes", `"paused":true`, false)
	want(other, "POST", resume, "its pause covers", false)

	want(owner, "POST", pause, "on this node, and route app in region ord, and route solo for the users that", true)
	other.wantCall(false)
	want(other, "GET", "/routes", `"paused":true`, true)
	owner.call("POST", resume)

	owner.call("POST", "/targets/app/pause?scope=region")
	p := openConsole(other, "")
	p.see("with its route app")
	p.press(`[aria-label="Resume it in this region: ` + host + `"]`)
	p.see("Resumed " + host + " and its route app, route solo in region ord")
	owner.wantCall(true)
}

func TestARouteWhoseCallsFailDoesNotKeepUp(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	for range 3 {
		n.call("GET", "/via/api/fail")
	}
	p := openConsole(n, "#/traffic")
	p.see("api is failing", "3 failed")
	p.waitFor(`document.querySelector(".route-traffic .notice.bad")`)
}

func TestRegionsAreNotAvailableToAUser(t *testing.T) {
	t.Parallel()
	n := startNode(t, "AQUIFER_USER_TOKENS=ada=example-user-token")
	p := openConsole(n, "#/regions")
	p.see("Enter a token")
	p.keys("example-user-token\r")
	p.waitFor(`!document.body.innerText.includes("Enter a token")`)
	p.visit("#/regions")
	p.see("This page is not available", "got a user token")
}
