package console_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"strings"
	"sync"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/aquifer-fleet/aquifer/node/client"
)

// publicHost counts as public, so regions share its limits. The nodes never connect to it: their proxy is a
// holdingProvider on a loopback port.
const publicHost = "203.0.113.10"

// holdingProvider holds each request until it is released, and counts those that it has at once.
type holdingProvider struct {
	url      string
	released chan struct{}
	release  func()

	mu               sync.Mutex
	held, most, done int
}

func startHoldingProvider(t *testing.T) *holdingProvider {
	p := &holdingProvider{released: make(chan struct{})}
	p.release = sync.OnceFunc(func() { close(p.released) })
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodPost {
			http.NotFound(w, r)
			return
		}
		p.mu.Lock()
		p.held++
		p.most = max(p.most, p.held)
		p.mu.Unlock()
		select {
		case <-p.released:
		case <-r.Context().Done():
		}
		p.mu.Lock()
		p.held--
		p.done++
		p.mu.Unlock()
	}))
	t.Cleanup(s.Close)
	p.url = s.URL
	return p
}

func (p *holdingProvider) startRegions(t *testing.T, file string) (ord, ams []*testNode) {
	return startRegions(t, withFile(t, file, publicHost), "AQUIFER_EGRESS_PROXY=true", "HTTP_PROXY="+p.url)
}

// await waits until the provider holds and has finished the given numbers of requests. It returns the most it has held.
func (p *holdingProvider) await(t *testing.T, held, done int) (most int) {
	t.Helper()
	eventually(t, func() error {
		p.mu.Lock()
		defer p.mu.Unlock()
		if most = p.most; p.held != held || p.done != done {
			return fmt.Errorf("the provider holds %d requests and has finished %d, want %d and %d", p.held, p.done, held, done)
		}
		return nil
	})
	return most
}

func TestALimitShowsItsTotalAtEveryNodeAndHoldsAtTheProvider(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("starts Chromium")
	}
	binary := aquifer(t)
	provider := startHoldingProvider(t)
	ord, ams := provider.startRegions(t, `routes: {llm: {url: "http://%s", rps: 10, max_concurrent: 8}}`)
	totals := []string{"10/s in total for 2 regions, from the YAML file", "8 at once in total for 2 regions, from the YAML file"}
	ord[0].expect("POST", "/targets/"+publicHost+"/pause?scope=fleet", "paused") // so that no node borrows
	p := openConsole(ams[1], "#/routes")
	p.see(totals...)
	p.see("The part of ams is 4 at once: ams-1 holds 2, ams-2 holds 2", "The part of the other nodes is 4 at once")
	p.visit("#/targets")
	p.see(totals...)

	check(t, chromedp.Do(p.ctx, chromedp.Navigate(ord[0].url+"/console/#/targets")))
	p.see(totals...)
	p.see("The part of ord is 5/s: ord-1 holds 2.5/s, ord-2 holds 2.5/s", "The part of the other nodes is 5/s")
	p.press("[role=switch]")
	p.see("The part of ams is 5/s: ams-1 holds 2.5/s, ams-2 holds 2.5/s")
	p.inspect("limit-totals", "#/targets", totals...)
	out, err := exec.Command(binary, "targets", "--server", ord[1].url).Output()
	if err != nil || !strings.Contains(string(out), totals[0]) || !strings.Contains(string(out), "0 of 8") {
		t.Errorf("aquifer targets: %v\n%s", err, out)
	}

	p.inspect("route-totals", "#/routes", "llm in ams", "llm in ord", totals[1])
	p.press(`[aria-label="Limits of route llm"]`)
	p.focus("dialog [name=rps]")
	p.keys("1000\t4\r")
	p.see("4 at once in total for 2 regions, from an override", "ams-1 holds 1, ams-2 holds 1", "ord-1 holds 1, ord-2 holds 1")
	ord[0].submitAsMany(2, client.Submission{URL: "http://" + publicHost + "/"})
	ams[0].submitAsMany(2, client.Submission{URL: "http://" + publicHost + "/"})
	p.press(`[aria-label="Resume in all regions: route llm"]`)
	p.see("Resumed")
	provider.await(t, 4, 0)
	provider.release()
	if most := provider.await(t, 0, 40); most != 4 {
		t.Errorf("the provider has had %d requests at once, want 4", most)
	}
}

func TestRoutesAndPoolsCoverTheirScope(t *testing.T) {
	t.Parallel()
	broken := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusInternalServerError)
	}))
	t.Cleanup(broken.Close)
	provider := startHoldingProvider(t)
	ord, ams := startRegions(t, withFile(t, `routes:
  llm: {url: %q, max_concurrent: 1}
  broken: {urls: [%q], max_concurrent: 8}`, provider.url, broken.URL))

	// One of the two nodes is not the user's owner. A loopback host has its limit at each node.
	var calls sync.WaitGroup
	t.Cleanup(calls.Wait)
	t.Cleanup(provider.release)
	for i := range 6 {
		calls.Go(func() {
			body := strings.NewReader(fmt.Sprintf(`{"model": "large", "n": %d}`, i))
			req, _ := http.NewRequest(http.MethodPost, ams[i%2].url+"/via/llm/v1/chat/completions", body)
			req.Header.Set("X-Aqueduct-User-Id", "ada")
			if resp, err := http.DefaultClient.Do(req); err == nil {
				resp.Body.Close()
			}
		})
	}
	provider.await(t, 1, 0)
	p := openConsole(ams[0], "#/routes")
	for _, n := range ams {
		check(t, chromedp.Do(p.ctx, chromedp.Navigate(n.url+"/console/#/routes")))
		p.see("5 waiting", "1 at once for each node, from the YAML file", "Not divided")
	}
	ord[0].expect("GET", "/routes?scope=fleet&user_id=ada", `"waiting":5`)
	for _, path := range []string{"/routes?scope=fleet&user_id=bob", "/routes?scope=region", "/routes"} {
		if _, body := ord[0].call("GET", path); strings.Contains(body, "large") {
			t.Errorf("GET %s counts the calls of ada in ams: %s", path, body)
		}
	}
	ord[0].expect("GET", "/routes?scope=world", "scope must be node, region, fleet or absent")

	for range 3 {
		ord[1].call("POST", "/via/broken/orders")
	}
	member := client.Registration{MemberID: "a", Address: "http://127.0.0.1:1/?api_key=secret", CapacityRPS: 4}
	check(t, ams[0].client.RegisterMember(t.Context(), "gpu", member))
	check(t, chromedp.Do(p.ctx, chromedp.Navigate(ord[0].url+"/console/#/routes")))
	p.see("8 at once in total for region ord", "requests failed")
	p.waitFor(`document.querySelector('[data-label=Health] .badge.bad')`)
	p.press("[role=switch]")
	p.inspect("routes-of-fleet", "#/routes", "llm in ams", "5 waiting")
	p.inspect("pools-of-fleet", "#/pools", "gpu in ams", "4 nodes of the fleet", "requests failed")
	if _, body := ord[0].call("GET", "/pools?scope=fleet"); strings.Contains(body, "secret") {
		t.Errorf("GET /pools shows an API key: %s", body)
	}

	check(t, chromedp.Do(p.ctx, chromedp.Navigate(ams[1].url+"/console/#/pools")))
	p.press(`[aria-label="Remove a from gpu"]`)
	p.confirm("Removed a from the pool gpu")
	p.waitFor(`!document.querySelector('.card[data-key="gpu"]')`)
	provider.release()
	ams[0].stop()
	p.see("No data from ams-1")
	p.visit("#/routes")
	p.see("by API key and model", "No data from ams-1")
}
