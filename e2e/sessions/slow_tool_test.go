package sessions_test

import (
	"context"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/aquifer-fleet/aquifer/e2e/internal/browser"
	"github.com/aquifer-fleet/aquifer/internal/testkit/port"
	"github.com/aquifer-fleet/aquifer/node/client"
)

const (
	toolChatFolder = "../../deploy/chat/"
	toolQuestion   = "You: How long is this?"
	toolResult     = "Tool: Your question has 4 words."

	unavailableNotice = "The history is unavailable."
)

// The user asks in ord and closes the tab. The node that runs the tool's job is killed, and the chat is opened in ams.
// Without Valkey that node starts again. With replication it never does, and its peer takes the job over.
func TestSlowToolsResultArrivesOnceInAnotherRegion(t *testing.T) {
	withEachStore(t, func(t *testing.T, replicated bool, env ...string) {
		size := 1
		if replicated {
			size = 2
			env = append(env, "AQUIFER_REPLICATION=valkey", "AQUIFER_TAKEOVER_SECONDS=15",
				"AQUIFER_REPLICATION_KEYS="+strings.Repeat("A", 43)+"=")
		}
		ord := newCluster(t, size, append(slices.Clone(env), "AQUIFER_REGION=ord")...)
		ams := newCluster(t, 1, append(slices.Clone(env), "AQUIFER_REGION=ams")...)
		regions := "AQUIFER_REGIONS=ams=http://" + ams[0].addr
		for _, n := range ord {
			regions += ",ord=http://" + n.addr
		}
		home, abroad := startToolChat(t, ord, "ord", regions), startToolChat(t, ams, "ams", regions)
		for _, n := range append(ams, ord...) {
			n.awaitReady(t)
			awaitLiveRegion(t, n)
		}

		window := browser.Open(t, "about:blank")
		tab, closeTab := openTab(t, window, home)
		evaluate(t, tab, `const f = document.forms[0]; f.text.value = "How long is this?"; f.requestSubmit(); ""`)
		awaitChat(t, tab, toolQuestion)
		runner := awaitRunningJob(t, ord)
		closeTab()
		runner.Kill()

		tab, _ = openTab(t, window, abroad)
		if !replicated {
			// The transcript is on either region's disk.
			awaitPage(t, tab, func(shown string) bool { return shown == toolQuestion || shown == unavailableNotice })
			runner.start(t)
		}
		awaitChat(t, tab, toolQuestion, toolResult)
		<-time.After(3 * time.Second) // the time in which a webhook would be retried
		awaitChat(t, tab, toolQuestion, toolResult)
		tab, _ = openTab(t, window, abroad)
		awaitChat(t, tab, toolQuestion, toolResult)
	})
}

// startToolChat starts the guide's application and a region's nodes, and returns the site's URL at the first node.
func startToolChat(t *testing.T, nodes []*server, region, regions string) (site string) {
	python, err := exec.LookPath("python3")
	check(t, err)
	script, err := filepath.Abs(toolChatFolder + "app.py")
	check(t, err)
	route, err := os.ReadFile(toolChatFolder + "aquifer.yaml")
	check(t, err)
	tool, err := port.Take()
	check(t, err)
	app := newServer(t, "app", python)
	_, appPort, _ := net.SplitHostPort(app.addr)
	_, toolPort, _ := net.SplitHostPort(tool)
	app.program.Args = []string{script}
	app.program.Env = []string{"PORT=" + appPort, "TOOL_PORT=" + toolPort, "AQUIFER_SERVER=http://" + nodes[0].addr}
	app.start(t)
	for _, n := range slices.Backward(nodes) {
		site, err = port.Take()
		check(t, err)
		config := filepath.Join(n.program.Dir, "aquifer.yaml")
		text := strings.NewReplacer("127.0.0.1:3000", app.addr, "127.0.0.1:8088", site).Replace(string(route))
		check(t, os.WriteFile(config, []byte(text), 0o600))
		n.program.Env = append(n.program.Env, regions, "CONFIG_PATH="+config, "AQUIFER_NODE_ID="+region+"-"+n.program.Name)
		n.start(t)
	}
	return "http://" + site
}

func awaitLiveRegion(t *testing.T, n *server) {
	check(t, n.Await(t.Context(), patience, func(context.Context) bool {
		resp, err := http.Get("http://" + n.addr + "/regions")
		check(t, err)
		defer resp.Body.Close()
		view, err := io.ReadAll(resp.Body)
		check(t, err)
		return strings.Contains(string(view), `"state":"live"`)
	}))
}

// awaitRunningJob returns the node that is calling the tool.
func awaitRunningJob(t *testing.T, nodes []*server) (runner *server) {
	check(t, nodes[0].Await(t.Context(), patience, func(ctx context.Context) bool {
		for _, runner = range nodes {
			c, err := client.New("http://"+runner.addr, nil)
			check(t, err)
			for j, err := range c.List(ctx, client.Query{Scope: client.ScopeNode}) {
				check(t, err)
				if j.Progress.Phase == "running" {
					return true
				}
			}
		}
		return false
	}))
	return runner
}

func openTab(t *testing.T, window context.Context, url string) (context.Context, context.CancelFunc) {
	tab, closeTab := chromedp.NewContext(window)
	t.Cleanup(closeTab)
	check(t, chromedp.Do(tab, chromedp.Navigate(url)))
	return tab, closeTab
}

func evaluate(t *testing.T, tab context.Context, script string) string {
	t.Helper()
	text, err := chromedp.Run(tab, chromedp.Evaluate[string](script))
	check(t, err)
	return text
}

// awaitChat waits until the page shows exactly these messages and notices.
func awaitChat(t *testing.T, tab context.Context, lines ...string) {
	t.Helper()
	awaitPage(t, tab, func(shown string) bool { return shown == strings.Join(lines, "|") })
}

func awaitPage(t *testing.T, tab context.Context, reached func(shown string) bool) {
	t.Helper()
	const shown = `[...document.querySelectorAll("p")].map((p) => p.textContent).filter(Boolean).join("|")`
	for start := time.Now(); ; <-time.After(100 * time.Millisecond) {
		got := evaluate(t, tab, shown)
		if reached(got) {
			t.Logf("%q after %v", got, time.Since(start).Round(time.Millisecond))
			return
		}
		if time.Since(start) > patience || strings.Count(got, "Tool:") > 1 {
			t.Fatalf("the page shows %q", got)
		}
	}
}
