package console_test

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/node/client"
)

// aquifer returns the path of the command, which it builds unless AQUIFER_BIN names it.
func aquifer(t *testing.T) string {
	t.Helper()
	if path := os.Getenv("AQUIFER_BIN"); path != "" { //nolint:forbidigo // not a setting of a node
		return path
	}
	path := filepath.Join(t.TempDir(), "aquifer")
	if out, err := exec.Command("go", "-C", "../..", "build", "-o", path, "./cmd/aquifer").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return path
}

func (n *testNode) status(binary string, flags ...string) []byte {
	n.t.Helper()
	out, err := exec.Command(binary, append([]string{"status", "--server", n.url}, flags...)...).Output()
	check(n.t, err)
	return out
}

// statusAsOverview returns what the overview must show, by the selector of the element, according to aquifer status.
// Only the JSON of each node has the released attempts.
func statusAsOverview(binary, scope string, nodes []*testNode) map[string]string {
	released := 0
	for _, n := range nodes {
		var got struct{ Stats map[string]any }
		check(n.t, json.Unmarshal(n.status(binary, "--json"), &got))
		released += int(got.Stats["released"].(float64))
	}
	status := string(nodes[0].status(binary, "--"+scope))
	find := func(pattern string) []string {
		match := regexp.MustCompile(pattern).FindStringSubmatch(status)
		if match == nil {
			nodes[0].t.Fatalf("no %s in:\n%s", pattern, status)
		}
		return match[1:]
	}
	jobs := find(`(\d+) unfinished, (\d+) in flight, (\d+) delayed, (\d+) accepted since`)
	failures := find(`(\d+) failed jobs, (\d+) attempts`)
	target := find(`(?m)^api.example.com +(\D+?) +(\d+) +(\d+ of \d+)`)
	const row = `tr[data-key="http://api.example.com"] `
	return map[string]string{
		"h1":                             "Overview of " + find(`covers +([^;\n]+)`)[0],
		"[data-key=Accepted] small":      jobs[3] + " since start",
		"[data-key=Released] small":      fmt.Sprint(released, " since start"),
		"[data-key=Failed] dd":           failures[0] + "and " + failures[1] + " failed attempts",
		".tiles [data-key=Backlog] dd":   jobs[0] + "and " + jobs[2] + " delayed",
		`[data-key="In flight"] dd`:      jobs[1] + find(`webhooks +(\d+) pending`)[0] + " webhooks pending",
		`svg[aria-label^=Backlog]`:       "Backlog: Unfinished jobs " + jobs[0],
		".notice b":                      find(`Its jobs \((\d+)\)`)[0] + " jobs",
		row + ".badge":                   target[0],
		row + `[data-label=Backlog]`:     target[1],
		row + `[data-label="In flight"]`: target[2],
	}
}

// agreeWithStatus waits until each number of the overview is that of aquifer status.
func (p page) agreeWithStatus(binary, scope string, nodes ...*testNode) {
	p.t.Helper()
	eventually(p.t, func() error {
		for selector, want := range statusAsOverview(binary, scope, nodes) {
			got := evaluate[string](p, fmt.Sprintf(
				`((e) => e?.ariaLabel ?? (e?.matches("[data-label=Backlog]") ? e.firstChild : e)?.textContent ?? "")(
					document.querySelector(%q))`, selector))
			if got != want {
				return fmt.Errorf("%s: %s shows %q, want %q", scope, selector, got, want)
			}
		}
		return nil
	})
}

func TestTheOverviewAgreesWithStatusAtEachScope(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("starts Chromium")
	}
	binary := aquifer(t)
	ord, ams := startRegions(t)
	all := []*testNode{ord[0], ord[1], ams[0], ams[1]}
	s := client.Submission{URL: "http://api.example.com/"}
	for _, n := range []*testNode{ord[0], ams[0]} {
		n.submitAsMany(1, s)
		n.submitAsMany(1, client.Submission{URL: "http://search.example.com/fail", MaxRetries: new(0)})
		n.submitAsMany(2, delayed("later-"))
	}
	p := openConsole(ord[0], "")
	p.waitFor(`(await (await fetch("/stats?scope=fleet")).json()).backlog === 0`)
	for _, n := range all {
		n.down.Store(true)
	}
	ord[0].submitAsMany(8, s)
	ams[0].submitAsMany(27, s)

	p.see("at ord-1, ord-2: 80 jobs", "Pause it in this region")
	p.agreeWithStatus(binary, client.ScopeRegion, ord...)
	p.inspect("region-overview", "#/")
	p.press("[role=switch]")
	p.see("at ams-1, ams-2, ord-1, ord-2: 350 jobs")
	p.agreeWithStatus(binary, client.ScopeFleet, all...)
	p.inspect("fleet-overview", "#/")
	if banners := strings.Count(p.text(), "Down:"); banners != 1 {
		t.Errorf("one host has %d banners", banners)
	}

	p.press(`[aria-label="Pause it in all regions: api.example.com"]`)
	p.confirm("Notice: api.example.com was paused")
	p.agreeWithStatus(binary, client.ScopeFleet, all...)
	ams[1].stop()
	p.inspect("fleet-incomplete", "#/", "No data from ams-2", "Overview of 3 nodes")
	p.waitFor(`!/-\d/.test(document.querySelector(".tiles").innerText)`) // the sums have fallen, and give no rate
}

func TestTheBadgeOfAPartlyPausedTargetFitsAPhone(t *testing.T) {
	t.Parallel()
	ord, ams := startRegions(t)
	ams[0].submitAsMany(1, client.Submission{URL: "http://api.example.com/"})
	ord[0].expect("POST", "/targets/api.example.com/pause?scope=region", "paused")
	ord[0].submitAsMany(1, client.Submission{URL: "http://api.example.com/"})
	p := openConsole(ord[0], "")
	p.press("[role=switch]")
	p.inspect("partly-paused", "#/", "paused on 2 nodes")
}
