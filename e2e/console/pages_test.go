package console_test

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"

	"github.com/aquifer-fleet/aquifer/node/client"
)

var screenshots = flag.String("screenshots", "", "save a screenshot of each page in this `directory`")

// inspect waits for a page to show texts, and checks that the page fits a desktop and a phone without horizontal scrolling.
func (p page) inspect(name, fragment string, texts ...string) {
	p.t.Helper()
	p.visit(fragment)
	p.see(texts...)
	for _, screen := range []struct {
		name, scheme string
		width        int64
	}{{"light", "light", 1100}, {"dark", "dark", 1100}, {"phone", "light", 360}} {
		_, err := chromedp.Call(p.ctx, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{
			Features: []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: screen.scheme}},
		})
		check(p.t, err)
		check(p.t, chromedp.Do(p.ctx, chromedp.EmulateViewport(screen.width, 640)))
		if evaluate[bool](p, `[...document.querySelectorAll("html, .card")].some((e) => e.scrollWidth > e.clientWidth)`) {
			p.t.Errorf("%s is too wide for %d pixels", name, screen.width)
		}
		const badgeOverflows = `[...document.querySelectorAll("td > .badge")].some((e) =>
			e.getBoundingClientRect().right > e.parentElement.getBoundingClientRect().right + 1)`
		if evaluate[bool](p, badgeOverflows) {
			p.t.Errorf("a badge of %s overflows its cell at %d pixels", name, screen.width)
		}
		if *screenshots != "" {
			image, err := chromedp.Run(p.ctx, chromedp.FullScreenshot(100))
			check(p.t, err)
			check(p.t, os.WriteFile(filepath.Join(*screenshots, name+"-"+screen.name+".png"), image, 0o600))
		}
	}
}

func TestPagesOfABusyNode(t *testing.T) {
	t.Parallel()
	n := startNode(t, "AQUIFER_ADMIN_TOKENS=example-admin-token", storeWithSessions(t))
	p := openConsole(n, "")
	p.inspect("sign-in", "#/", "Enter a token")
	p.keys("example-admin-token\r")
	p.inspect("empty", "#/", "No targets yet")
	p.inspect("no-cluster", "#/cluster", "This node runs alone")
	p.inspect("no-regions", "#/regions", "No regions are configured")
	p.inspect("no-traffic", "#/traffic", "No requests")
	p.inspect("no-pools", "#/pools", "No pools")
	p.browseSessions()

	for member, rps := range map[string]float64{"gpu-a": 4, "gpu-b": 2} {
		check(t, n.client.RegisterMember(t.Context(), "inference", client.Registration{
			MemberID: member, Address: "http://" + member + ".example.com/generate", CapacityRPS: rps, HeartbeatIntervalSeconds: 600,
		}))
	}
	failed := n.submit(1, client.Submission{
		UserID: "carol", URL: "http://billing.example.com/fail?api_key=secret", MaxRetries: new(1), WebhookURL: "http://app.example.com/results",
		Headers: map[string]string{"Authorization": "Bearer secret", "Content-Type": "application/json"},
	})
	p.visit("#/")
	burst := func() {
		n.submit(150, client.Submission{UserID: "alice", URL: "http://api.example.com/v1/embeddings"})
		n.submit(40, client.Submission{UserID: "bob", URL: "http://search.example.com/search?q=rivers"})
		n.submit(45, client.Submission{UserID: "bob", PoolID: "inference"})
	}
	burst()
	if *screenshots != "" { // fill the charts
		for range 4 {
			p.waitFor(fmt.Sprintf("parseInt(%s) > 150", tile("Backlog")))
			p.waitFor(fmt.Sprintf("parseInt(%s) < 60", tile("Backlog")))
			burst()
		}
		p.waitFor(fmt.Sprintf("parseInt(%s) > 200", tile("Backlog")))
		p.waitFor(fmt.Sprintf("parseInt(%s) < 200", tile("Backlog")))
	}
	p.inspect("overview", "#/", "Largest backlogs", "pool:inference")
	p.inspect("targets", "#/targets", "4 targets")
	p.inspect("jobs", "#/jobs?user_id=bob", "50 jobs")
	p.inspect("job", "#/jobs/"+failed, "Failed:", "delivered")
	p.inspect("pools", "#/pools", "gpu-a", "4/s declared")
	p.visit("#/targets")
	p.press(`[aria-label="Limits of api.example.com"]`)
	p.inspect("limits", "#/targets", "Save limits")
}

func TestAPoolWithoutMembersHasNoPace(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	n.submit(5, client.Submission{UserID: "ada", PoolID: "gpu"})
	n.expect("GET", "/targets", `"rps":{"effective":0,"configured":1000000000,"source":"pool_empty"}`)
	p := openConsole(n, "#/targets")
	p.see("no members", "0/s")
	p.waitFor(`document.querySelector('[data-label="Time to drain"]').innerText === "–"`)

	check(t, n.client.RegisterMember(t.Context(), "gpu", client.Registration{
		MemberID: "a", Address: "http://gpu.example.com/", CapacityRPS: 0.01, HeartbeatIntervalSeconds: 600,
	}))
	p.see("running", "0.01/s")
}

func TestACostBudgetSetsThePaceAndTheTimeToDrain(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	n.submit(100, client.Submission{UserID: "ada", URL: "http://llm.example.com/"})
	p := openConsole(n, "")
	p.inspect("cost-budget", "#/targets", "cost budget", "cost 2/min", "20/s, from the YAML file")
	p.waitFor(`/^4\d min/.test(document.querySelector('td[data-label="Time to drain"]').innerText)`)
}

func TestPagesOfAFleet(t *testing.T) {
	t.Parallel()
	const secret = "AQUIFER_PEER_SECRET=a secret of the peers"
	other := startNode(t)
	remote := startNode(t, secret, "AQUIFER_REGION=iad", "AQUIFER_REGIONS=ord="+other.url)
	n := startNode(t, secret, "AQUIFER_REGION=ord", "AQUIFER_REGIONS=iad="+remote.url,
		"AQUIFER_CLUSTER_ENABLED=true", "AQUIFER_CLUSTER_SELF_ID=node-a", "AQUIFER_CLUSTER_SELF_ADDR=SELF",
		"AQUIFER_CLUSTER_MEMBERS=node-a=SELF,node-b="+other.url)
	p := openConsole(n, "")
	p.inspect("cluster", "#/cluster", "node-a (this node)", "node-b", other.url, "not counted with static membership")
	p.inspect("regions", "#/regions", "This node is in ord", "iad", " ms", "1 of 1")
}
