package console_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/aquifer-fleet/aquifer/node/client"
)

// foreignPage makes every kind of request that a page can make without the server's consent. attempt returns what the page read.
const foreignPage = `<!doctype html><body><script>
const job = (key) => JSON.stringify({user_id: "page", idempotent_key: key, method: "GET", url: "http://api.example.com/html"});
const add = (tag, properties) => new Promise((done) =>
  document.body.append(Object.assign(document.createElement(tag), {referrerPolicy: "no-referrer", onload: done, onerror: done}, properties)));

async function postForm(url) {
  const frame = Object.assign(document.createElement("iframe"), {name: "f" + Math.random()});
  const form = Object.assign(document.createElement("form"), {method: "POST", enctype: "text/plain", action: url, target: frame.name});
  form.append(Object.assign(document.createElement("input"), {name: job("form").slice(0, -1) + ',"body":"', value: '"}'}));
  document.body.append(frame, form);
  await new Promise((done) => { frame.onload = done; form.submit(); });
}

async function attempt(node) {
  const read = [];
  const send = (path, options) => fetch(node + path, {referrerPolicy: "no-referrer", ...options})
    .then(async (r) => r.ok && read.push(path + " " + await r.text()), () => {});
  const posts = {
    "/jobs": job("one"), "/jobs/batch": '{"jobs":[' + job("batch") + "]}", "/proxy": job("proxy"), "/via/api/x": "x", "/jobs/redrive": "",
    "/targets/api.example.com/pause": "", "/pools/p/members": '{"member_id":"m","address":"http://api.example.com","capacity_rps":1}',
  };
  for (const mode of ["no-cors", "cors"]) {
    for (const [path, body] of Object.entries(posts)) await send(path, {mode, method: "POST", body});
    for (const headers of [{}, {"Accept-Language": ""}, {Range: "bytes=0-"}, {"X-Aquifer-Peer": "a"}, {"X-Forwarded-For": "192.0.2.1"}]) {
      for (const path of ["/jobs", "/via/api/x"]) await send(path, {mode, headers});
    }
  }
  await Promise.all([...["img", "script", "iframe"].map((tag) => add(tag, {src: node + "/via/api/" + tag})), postForm(node + "/proxy")]);
  await new Promise((done) => Object.assign(new WebSocket(node.replace("http", "ws") + "/websocket?session_id=s", "aqueduct.v1"),
    {onopen: () => done(read.push("websocket")), onerror: done}));
  return read.join("\n");
}
</script>`

// The browser resolves every name under .test to the loopback address. It sends no Sec-Fetch-* headers to such a name.
func TestForeignPageCreatesNothingAndReadsNothing(t *testing.T) {
	n := startNode(t, "AQUIFER_WS_DEFAULT_UPSTREAM=ws://backend.example.com", "AQUIFER_ALLOWED_HOSTS=queue.test")
	n.submit(1, client.Submission{UserID: "ada", URL: "http://api.example.com/"})
	named := func(url, name string) string { return strings.Replace(url, "127.0.0.1", name, 1) }
	site := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, foreignPage) }))
	t.Cleanup(site.Close)
	p := openConsole(n, "")
	open := func(url string) { check(t, chromedp.Do(p.ctx, chromedp.Navigate(url))) }
	attempt := func(node string) {
		if read := evaluate[string](p, fmt.Sprintf("attempt(%q)", node)); read != "" {
			t.Errorf("the page read from %s:\n%.300s", node, read)
		}
	}

	open(site.URL)
	attempt(n.url)
	attempt(named(n.url, "queue.test"))

	// After DNS rebinding, a page's script runs in an origin whose name leads to the node.
	open(named(n.url, "rebound.test") + "/health")
	_, script, _ := strings.Cut(strings.TrimSuffix(foreignPage, "</script>"), "<script>")
	evaluate[bool](p, fmt.Sprintf("(0, eval)(%q) || true", script))
	attempt(named(n.url, "rebound.test"))

	if _, jobs := n.call(http.MethodGet, "/jobs"); strings.Count(jobs, `"job_id"`) != 1 {
		t.Errorf("the page created %d jobs", strings.Count(jobs, `"job_id"`)-1)
	}
	for path, trace := range map[string]string{"/targets/api.example.com": `"paused":true`, "/pools": "member_id"} {
		if _, body := n.call(http.MethodGet, path); strings.Contains(body, trace) {
			t.Errorf("the page changed %s: %s", path, body)
		}
	}

	// The user opens a target's HTML through the node.
	open(n.url + "/via/api/html")
	if got := evaluate[string](p, "origin + ' ' + document.body.innerText"); got != "null inert" {
		t.Errorf("a relayed page has the origin and the text %q", got)
	}

	// Another site may link to the console, under an address or an allowed name.
	for _, node := range []string{n.url, named(n.url, "queue.test")} {
		open(site.URL)
		evaluate[bool](p, fmt.Sprintf("!!document.body.appendChild(Object.assign(document.createElement('a'), {href: %q, text: 'go'}))", node+"/console/#/jobs"))
		follow(p)
		p.see("ada")
		if status := evaluate[int](p, `(await fetch("/targets/api.example.com/resume", {method: "POST"})).status`); status != http.StatusOK {
			t.Errorf("the console at %s got status %d", node, status)
		}
	}
}

// follow activates the page's link and waits until the console has loaded.
func follow(p page) {
	p.t.Helper()
	p.press("a")
	ctx, cancel := context.WithTimeout(p.ctx, patience)
	defer cancel()
	for { // an evaluation fails while the browser replaces the document
		loaded, err := chromedp.Run(ctx, chromedp.Evaluate[bool](`location.pathname == "/console/" && document.readyState == "complete"`))
		if loaded {
			return
		}
		select {
		case <-ctx.Done():
			p.t.Fatalf("the link did not open the console: %v", err)
		case <-time.After(20 * time.Millisecond):
		}
	}
}
