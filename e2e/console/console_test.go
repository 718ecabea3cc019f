package console_test

import (
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/node/client"
)

const markup = `<img src=x onerror=window.injected=true>`

func TestFiles(t *testing.T) {
	t.Parallel()
	n := startNode(t, "AQUIFER_API_TOKENS=example-api-token")
	for path, want := range map[string]string{
		"/console": "text/html", "/console/main.js": "text/javascript", "/console/css/theme.css": "text/css", "/console/icon.svg": "image/svg",
	} {
		resp, _ := n.call("GET", path)
		if got := resp.Header.Get("Content-Type"); resp.StatusCode != http.StatusOK || !strings.HasPrefix(got, want) {
			t.Errorf("%s: got %d with %q, want 200 with %q", path, resp.StatusCode, got, want)
		}
		if policy := resp.Header.Get("Content-Security-Policy"); !strings.Contains(policy, "default-src 'none'") {
			t.Errorf("%s has the policy %q", path, policy)
		}
	}
	for _, path := range []string{"/console/views", "/console/views/", "/console/missing.js", "/console/%2e%2e/console.go"} {
		if resp, _ := n.call("GET", path); resp.StatusCode != http.StatusNotFound {
			t.Errorf("%s: got %d, want 404", path, resp.StatusCode)
		}
	}
}

func TestStatsAndTopTargets(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	n.expect("GET", "/targets?top=1", `{"targets":[],"total":0}`)
	for host, jobs := range map[string]int{"a.example.com": 1, "b.example.com": 3, "c.example.org": 2} {
		n.expect("POST", "/targets/"+host+"/pause", "paused")
		n.submit(jobs, client.Submission{UserID: "ada", URL: "http://" + host})
	}
	n.keys.Store(0)
	n.submit(1, client.Submission{UserID: "ada", URL: "http://a.example.com"}) // a duplicate
	n.submit(1, client.Submission{UserID: "bob", URL: "http://a.example.com", DelayMS: 3_600_000})
	n.expect("GET", "/stats", `"accepted":7,"released":0,"failed":0,"failed_attempts":0,"backlog":6,"delayed":1,"in_flight":0,"pending_webhooks":0,`)

	n.expect("GET", "/targets?top=1", `{"targets":[{"target":"http://b.example.com"`)
	n.expect("GET", "/targets?top=1", `"backlog":3,"in_flight":0,"active_queues":1}],"total":3}`)
	n.expect("GET", "/targets?top=9&contains=.COM", `"backlog":1,"in_flight":0,"active_queues":1}],"total":2}`)
	n.expect("GET", "/targets?contains=nothing", `{"targets":[]}`)
	n.expect("GET", "/targets?top=0", `top must be a positive integer, got \"0\"`)
}

func TestTopTargetsAreTheLargestOfMany(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	for i := range 30 {
		host := fmt.Sprintf("h%02d.example.com", i)
		n.expect("POST", "/targets/"+host+"/pause", "paused")
		n.submit(1+i%10, client.Submission{UserID: "ada", URL: "http://" + host})
	}
	_, body := n.call("GET", "/targets?top=4")
	got := fmt.Sprint(regexp.MustCompile(`//h\d+|"total":\d+`).FindAllString(body, -1))
	if want := `[//h09 //h19 //h29 //h08 "total":30]`; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestWatchABurst(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	p := openConsole(n, "")
	p.see("No targets yet")
	n.expect("POST", "/targets/api.example.com/pause", "paused")
	n.submit(20, client.Submission{UserID: "ada", URL: "http://api.example.com/"})
	p.waitFor(tile("Backlog") + `.startsWith("20")`)
	p.waitFor(tile("Accepted") + `.includes("20 since start")`)
	p.waitFor(`document.querySelector("g.backlog .line")?.getBBox().height > 0`)

	n.expect("POST", "/targets/api.example.com/resume", "running")
	p.waitFor(tile("Released") + `.includes("20 since start")`)
	p.waitFor(tile("Backlog") + `.startsWith("0")`)
	p.waitFor(`["accepted", "released"].every((name) => document.querySelector("g." + name + " .line")?.getBBox().y < 100)`)

	n.stop()
	p.see("Connection lost", "api.example.com")
}

func TestPauseAndLimitATarget(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	n.submit(1, client.Submission{UserID: "ada", URL: "http://search.example.com/search"})
	p := openConsole(n, "#/targets")
	p.see("4/s", "X-Aqueduct-Rps")

	p.press(`[aria-label="Pause search.example.com"]`)
	p.waitFor(`document.activeElement.ariaLabel === "Resume search.example.com"`) // the refresh keeps the focus
	n.expect("GET", "/targets", `"state":"paused"`)
	n.submit(90, client.Submission{UserID: "ada", URL: "http://search.example.com/search"})

	p.press(`[aria-label="Limits of search.example.com"]`)
	p.keys("0.01\t70000\r")
	p.see(`"Concurrent requests" must be from 1 to 65536, got 70000`)
	p.keys("\b\b\b\b\r")
	p.see("0.01/s", "override")
	n.expect("GET", "/targets", `"rps":0.01,"max_concurrent":7`)

	p.press(`[aria-label="Resume search.example.com"]`)
	p.see("running", "2 h ")
	p.focus("[name=contains]")
	p.keys("nothing\r")
	p.see("No target matches")
}

func TestCancelAndRedriveAJob(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	n.expect("POST", "/targets/api.example.com/pause", "paused")
	id := n.submit(1, client.Submission{UserID: "ada", URL: "http://api.example.com/"})
	n.submit(60, client.Submission{UserID: "bob", URL: "http://api.example.com/", DelayMS: 3_600_000})
	p := openConsole(n, "#/jobs")
	p.see("50 jobs")
	p.press("footer a")
	p.see("11 jobs")
	p.focus("[name=user_id]")
	p.keys("ada\r")
	p.waitFor(`document.querySelectorAll("tbody tr").length === 1`)
	p.press("tbody a")
	p.see(id, "The target is paused", "Position in its queue: 1.")

	p.press("#view button.danger")
	p.press("dialog button.danger")
	p.see("cancelled", "Redrive")
	n.expect("GET", "/jobs/"+id, `"reason":"cancelled"`)

	n.expect("POST", "/targets/api.example.com/resume", "running")
	p.press("#view .heading button")
	p.press("dialog button.primary")
	p.see("Redrive of", "completed", `{"ok": true}`)

	p.visit("#/jobs/" + strings.Repeat("0", 32))
	p.see("Job not found")
	if banner := evaluate[string](p, `document.getElementById("banner").innerText`); banner != "" {
		t.Errorf("the page of an unknown job shows the error %q", banner)
	}
	p.visit("#/jobs?target=a/b")
	p.see("target must be host or host:port")
}

func TestAJobLinksToItsOrderKey(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	first := n.submit(1, client.Submission{UserID: "ada", URL: "http://api.example.com/", OrderKey: "a/b", DelayMS: 3_600_000})
	second := n.submit(1, client.Submission{UserID: "ada", URL: "http://api.example.com/", OrderKey: "a/b"})
	n.submit(1, client.Submission{UserID: "ada", URL: "http://api.example.com/", DelayMS: 3_600_000})
	p := openConsole(n, "#/jobs/"+second)
	p.see("Waiting: earlier job in order.", first)
	p.press(`#view a[href*="order_key"]`)
	p.see("2 jobs")
}

func TestAGroupIsCountedAndCancelled(t *testing.T) {
	t.Parallel()
	const group, url = markup + "/?", "http://api.example.com/"
	n := startNode(t)
	n.submit(2, client.Submission{UserID: "ada", URL: url, Group: group, DelayMS: 3_600_000})
	summary := n.submit(1, client.Submission{UserID: "ada", URL: url, After: group, Group: "summaries"})
	report := n.submit(1, client.Submission{UserID: "ada", URL: url, After: "summaries"})
	p := openConsole(n, "#/jobs/"+summary)
	p.see("Waiting: unfinished group.", "summaries", group)
	p.press(`#view a[href*="onerror"]`)
	p.see("3 jobs", "group summaries after "+group)
	p.waitFor(tile("Unfinished") + `.startsWith("2")`)
	p.act("Cancel group", group, "Unfinished members")
	p.confirm("4 jobs cancelled")
	p.waitFor(tile("Failed") + `.startsWith("2")`)
	n.expect("GET", "/jobs/"+report, `"reason":"cancelled"`)
}

func TestEnterAToken(t *testing.T) {
	t.Parallel()
	n := startNode(t, "AQUIFER_API_TOKENS=example-api-token", "AQUIFER_ADMIN_TOKENS=example-admin-token")
	n.submit(1, client.Submission{UserID: "ada", URL: "http://api.example.com/"})
	p := openConsole(n, "#/jobs")
	p.see("Enter a token")
	p.keys("wrong\r")
	p.see("did not accept that token")

	p.keys("example-api-token\r")
	p.see("Listing the jobs of all users needs an admin token")
	p.visit("#/targets")
	p.press(`[aria-label="Pause api.example.com"]`)
	p.see("This action needs an admin token")

	p.press("#sign-out")
	p.see("Enter a token")
	p.keys("example-admin-token\r")
	p.press(`[aria-label="Pause api.example.com"]`)
	p.see("Resume")
	if evaluate[bool](p, `(location.href + document.documentElement.outerHTML + JSON.stringify(localStorage)).includes("example-admin")`) {
		t.Error("the token is in the URL, the page or the persistent storage")
	}
}

func TestUserTextStaysTextAndSecretsAreMasked(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	id := n.submit(1, client.Submission{
		UserID: markup, URL: "http://api.example.com/fail?q=rivers&api_key=hunter2", MaxRetries: new(0),
		WebhookURL: "http://app.example.com/results?sig=hunter2",
		Headers:    map[string]string{"Authorization": "Bearer hunter2", "X-Password": "hunter2", "X-Note": markup},
	})
	check(t, n.client.RegisterMember(t.Context(), markup, client.Registration{
		MemberID: markup, Address: "http://gpu.example.com/?token=hunter2", CapacityRPS: 1,
	}))
	p := openConsole(n, "")
	for fragment, want := range map[string]string{"#/jobs": "?q=rivers&api_key=••••••", "#/jobs/" + id: "Failed:", "#/pools": "Reputation"} {
		p.visit(fragment)
		p.see(want, markup)
		if evaluate[bool](p, `Boolean(window.injected || document.querySelector("main img"))`) {
			t.Errorf("%s turned a user's text into markup", fragment)
		}
		if evaluate[bool](p, `document.documentElement.outerHTML.includes("hunter2")`) {
			t.Errorf("%s shows a secret:\n%s", fragment, p.text())
		}
		p.visit("#/missing")
		p.see("This page does not exist")
	}
	if got := evaluate[string](p, `Promise.resolve().then(() => document.body.innerHTML = "<b>").catch((e) => e.name)`); got != "TypeError" {
		t.Errorf("the content security policy allowed an assignment to innerHTML: %s", got)
	}

	for text, want := range map[string]string{
		"https://ada:pw@a.test/x?page=2":                 "https://••••••@a.test/x?page=2",
		"https://a.test/?X-Amz-Signature=s&%6Bey=s&n=1":  "https://a.test/?X-Amz-Signature=••••••&%6Bey=••••••&n=1",
		"https://a.test/?next=%2Fb%3Ftoken%3Ds&n=1":      "https://a.test/?next=••••••&n=1",
		"redirect to https://a.test/#access_token=s now": "redirect to https://a.test/#access_token=•••••• now",
	} {
		if got := evaluate[string](p, fmt.Sprintf(`(await import("/console/secrets.js")).maskURLs(%q)`, text)); got != want {
			t.Errorf("%s is shown as %s, want %s", text, got, want)
		}
	}
}
