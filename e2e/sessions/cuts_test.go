package sessions_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/aquifer-fleet/aquifer/e2e/internal/browser"
)

func TestBrowserSessionsKeepTheirRawConnectionAcrossCuts(t *testing.T) {
	const sessions, messages = 100, 200
	withEachStore(t, func(t *testing.T, _ bool, env ...string) {
		backend := startPython(t, "backend.py", strconv.Itoa(messages))
		site := serveSite(t)
		nodes := startCluster(t, 3, append(env,
			fmt.Sprint("AQUIFER_WS_HOLD_SECONDS=", patience.Seconds()), // on a busy machine, Chromium can take a minute to reconnect
			"AQUIFER_WS_DEFAULT_UPSTREAM=ws://"+backend.addr, "AQUIFER_WS_DEFAULT_UPSTREAM_PROTOCOL=raw", "AQUIFER_WS_ALLOWED_ORIGINS="+site)...)
		link := &balancer{pick: func() *server { return nodes[rand.N(len(nodes))] }, lifetime: 8 * time.Second}
		var urls []string // Chromium makes one handshake at a time with each address
		for range sessions {
			urls = append(urls, link.start(t))
		}

		ctx, cancel := context.WithTimeout(browser.Open(t, site), patience)
		defer cancel()
		connections, err := chromedp.Run(ctx, chromedp.Evaluate[[]int](fmt.Sprintf(
			`import("/page.mjs").then((page) => Promise.all(%q.split(" ").map((url, i) => page.converse(url, "session-" + i, %d))))`,
			strings.Join(urls, " "), messages), chromedp.EvalAwaitPromise))
		check(t, err)

		slices.Sort(connections)
		if len(slices.Compact(connections)) != sessions || connections[sessions-1] != sessions {
			t.Errorf("the sessions used the backend's connections %v, want 1 to %d", connections, sessions)
		}
		if link.cuts.Load() < sessions {
			t.Errorf("only %d links were cut", link.cuts.Load())
		}
		t.Logf("%d sessions, %d cuts: %d commands and %d events arrived once and in order",
			sessions, link.cuts.Load(), sessions*messages, sessions*(3*messages+1))
	})
}

// serveSite serves an empty page, the client and this folder's scripts, and returns their origin.
func serveSite(t *testing.T) string {
	mux := http.NewServeMux()
	mux.HandleFunc("/{$}", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "<!doctype html>") })
	mux.Handle("/{script}", http.FileServer(http.Dir(".")))
	mux.Handle("/websocket/js/", http.FileServer(http.Dir("../..")))
	site := httptest.NewServer(mux)
	t.Cleanup(site.Close)
	return site.URL
}
