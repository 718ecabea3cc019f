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
	assistantFolder = "../../deploy/chat/"

	question    = "You: Why?"
	answerStart = "Assistant: I have read"
	answer      = answerStart + " 30 sources on “Why?”. Source 0 knows 1 of your words. Source 1 knows 1 of your words. " +
		"Source 2 knows 1 of your words. Source 3 knows 1 of your words. Source 4 knows 1 of your words."
)

// assistant is the guide's application in the regions ord and ams.
type assistant struct {
	ord          []*server
	home, abroad string // the site's URLs in ord and in ams
	tools        *tools
	window       context.Context
}

// The user asks in ord and closes the tab during the searches. She opens the chat in ams in the middle of the answer,
// and the answer's node is killed. Without Valkey that node starts again. With replication it never does, and its peer
// takes the job over.
func TestAssistantShowsOneAnswerInAnotherRegionThroughAKill(t *testing.T) {
	withEachStore(t, func(t *testing.T, replicated bool, env ...string) {
		a := startAssistant(t, replicated, env)
		a.tools.allow(17, 3)
		tab, closeTab := openTab(t, a.window, a.home)
		ask(t, tab)
		awaitChat(t, tab, question, "17 of 30")
		if got := evaluate(t, tab, `String(document.querySelector("progress").value)`); got != "17" {
			t.Errorf("the progress bar is at %s", got)
		}
		closeTab()

		a.tools.allow(13, 0)
		a.tools.await(t, "the start of the answer", func() bool { return len(a.tools.words) == 0 })
		tab, _ = openTab(t, a.window, a.abroad)
		awaitChat(t, tab, question, answerStart)
		runner := awaitRunningJob(t, a.ord)
		runner.Kill()
		a.tools.await(t, "the end of the first run", a.tools.idle)
		if !replicated {
			runner.start(t)
		}
		a.tools.allow(0, 2)
		awaitChat(t, tab, question, "Assistant: I have") // the second run has replaced the first
		a.tools.allow(0, 100)
		awaitChat(t, tab, question, answer)
		<-time.After(3 * time.Second) // the time in which a webhook would be retried
		awaitChat(t, tab, question, answer)
		tab, _ = openTab(t, a.window, a.abroad)
		awaitChat(t, tab, question, answer)
	})
}

// The user asks in ord, and presses Stop in ams: first during the searches, and then in the middle of an answer.
func TestAssistantsStopEndsAllCalls(t *testing.T) {
	withEachStore(t, func(t *testing.T, replicated bool, env ...string) {
		a := startAssistant(t, replicated, env)
		home, _ := openTab(t, a.window, a.home)
		abroad, _ := openTab(t, a.window, a.abroad)
		var history []string
		for _, c := range []struct {
			searches, words int
			shown           string
		}{{17, 0, "17 of 30"}, {30, 3, answerStart}} {
			a.tools.allow(c.searches, c.words)
			ask(t, home)
			awaitChat(t, abroad, slices.Concat(history, []string{question, c.shown})...)
			a.tools.await(t, "an open call", func() bool { return !a.tools.idle() })

			pressed := time.Now()
			evaluate(t, abroad, `document.querySelector("#live button").click(); ""`)
			history = append(history, question, "Stopped.")
			awaitChat(t, abroad, history...)
			<-time.After(2 * time.Second) // in which a later stage would start
			took := time.Unix(0, a.tools.lastEnd.Load()).Sub(pressed)
			t.Logf("the last call ended %v after Stop", took.Round(time.Millisecond))
			if !a.tools.idle() || took > time.Second {
				t.Fatalf("%d calls are open", a.tools.open.Load())
			}
			awaitChat(t, home, history...)
		}
	})
}

func ask(t *testing.T, tab context.Context) {
	evaluate(t, tab, `{ const f = document.forms[0]; f.text.value = "Why?"; f.requestSubmit(); } ""`)
}

// startAssistant gives ord a second node if its jobs are replicated.
func startAssistant(t *testing.T, replicated bool, env []string) *assistant {
	size := 1
	if replicated {
		size = 2
		env = append(env, "AQUIFER_REPLICATION=valkey", "AQUIFER_TAKEOVER_SECONDS=15",
			"AQUIFER_REPLICATION_KEYS="+strings.Repeat("A", 43)+"=")
	}
	a := &assistant{ord: newCluster(t, size, append(slices.Clone(env), "AQUIFER_REGION=ord")...), tools: startTools(t)}
	ams := newCluster(t, 1, append(slices.Clone(env), "AQUIFER_REGION=ams")...)
	regions := "AQUIFER_REGIONS=ams=http://" + ams[0].addr
	for _, n := range a.ord {
		regions += ",ord=http://" + n.addr
	}
	a.home = a.startRegion(t, a.ord, "ord", regions, a.tools.app)
	unused, err := port.Take()
	check(t, err)
	a.abroad = a.startRegion(t, ams, "ams", regions, unused)
	for _, n := range append(ams, a.ord...) {
		n.awaitReady(t)
		awaitLiveRegion(t, n)
	}
	a.window = browser.Open(t, "about:blank")
	return a
}

// startRegion starts the guide's application and a region's nodes, and returns the site's URL at the first node.
func (a *assistant) startRegion(t *testing.T, nodes []*server, region, regions, toolAddr string) (site string) {
	python, err := exec.LookPath("python3")
	check(t, err)
	script, err := filepath.Abs(assistantFolder + "app.py")
	check(t, err)
	route, err := os.ReadFile(assistantFolder + "aquifer.yaml")
	check(t, err)
	app := newServer(t, "app", python)
	_, appPort, _ := net.SplitHostPort(app.addr)
	_, toolPort, _ := net.SplitHostPort(toolAddr)
	app.program.Args = []string{script}
	app.program.Env = []string{
		"PORT=" + appPort, "TOOL_PORT=" + toolPort, "TOOL_URL=http://" + a.tools.addr, "SEARCH_SECONDS=0",
		"WORD_SECONDS=0", "AQUIFER_SERVER=http://" + nodes[0].addr,
	}
	app.start(t)
	for _, n := range slices.Backward(nodes) {
		site, err = port.Take()
		check(t, err)
		config := filepath.Join(n.program.Dir, "aquifer.yaml")
		addresses := strings.NewReplacer("127.0.0.1:3000", app.addr, "127.0.0.1:3001", a.tools.addr, "127.0.0.1:8088", site)
		check(t, os.WriteFile(config, []byte(addresses.Replace(string(route))), 0o600))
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

// awaitRunningJob returns the node that is calling a tool.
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
	const shown = `[...document.querySelectorAll("p")].map((p) => p.textContent.trim()).filter(Boolean).join("|")`
	for start := time.Now(); ; <-time.After(100 * time.Millisecond) {
		got := evaluate(t, tab, shown)
		if reached(got) {
			t.Logf("%q after %v", got, time.Since(start).Round(time.Millisecond))
			return
		}
		if time.Since(start) > patience || strings.Count(got, "Assistant:") > 1 {
			t.Fatalf("the page shows %q", got)
		}
	}
}
