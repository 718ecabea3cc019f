package web_test

import (
	"fmt"
	"net/http"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// pollLength is how long cachedHome keeps a request for /events open, without a worker.
const pollLength = 20 * time.Second

// cachedHome is a server with four workers whose probes never wait, so only a node's own measurements or those of its peers protect it.
type cachedHome struct {
	workers    chan struct{}
	open, peak atomic.Int64
}

func (c *cachedHome) serve(_ http.ResponseWriter, r *http.Request) {
	switch r.URL.Path {
	case "/":
		time.Sleep(time.Millisecond)
		return
	case "/events":
		select {
		case <-time.After(pollLength):
		case <-r.Context().Done():
		}
		return
	}
	c.peak.Store(max(c.peak.Load(), c.open.Add(1)))
	defer c.open.Add(-1)
	c.workers <- struct{}{}
	time.Sleep(time.Second)
	<-c.workers
}

func TestRollingRestartKeepsASiteProtected(t *testing.T) {
	for _, backend := range oneServerAndPool {
		restartDuringACrawl(t, backend, false)
	}
}

func TestRollingRestartKeepsASiteWithLongPollsProtected(t *testing.T) {
	restartDuringACrawl(t, oneServerAndPool[1], true)
}

// restartDuringACrawl restarts each of three nodes, while a crawler wants 2.5 times the capacity of their site.
func restartDuringACrawl(t *testing.T, backend string, withPolls bool) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "aquifer.yaml")
	fixture.RunCluster(t, "static", 3, func(t *testing.T, r *fixture.Cluster) {
		site := cachedHome{workers: make(chan struct{}, 4)}
		defer servePrivately(r.Stage, site.serve)()
		for _, r.Node = range r.Nodes {
			r.LoadYAML(path, fmt.Sprintf(`routes: {api: {listen: ":3000", %s}}`, backend))
		}
		var polls []*fixture.ViaCall
		play := func(d time.Duration, crawls bool) {
			for i := range d / (100 * time.Millisecond) {
				if withPolls && i%5 == 0 {
					polls = append(polls, r.CallPort("GET", "/events"))
				}
				if crawls {
					time.AfterFunc(8*time.Second, r.CallPort("GET", "/page").Cancel)
				}
				time.Sleep(100 * time.Millisecond)
			}
		}
		for range 8 { // every node sees the site idle
			for _, r.Node = range r.Nodes {
				r.CallPort("GET", "/page").Want(t, 200, "")
			}
		}
		if withPolls {
			play(time.Minute, false)
		}
		play(80*time.Second, true)
		site.peak.Store(0)
		polls = nil
		for i, n := range r.Nodes {
			r.Node = r.Nodes[(i+1)%len(r.Nodes)]
			began := time.Now()
			n.Leave()
			play(8*time.Second, true)
			n.Left(began)
			n.Configure(func(c *node.Config) { *c = withRoutesOf(t, *c, path) })
			n.Start()
			play(5*time.Second, true)
		}
		time.Sleep(10 * time.Second)
		if peak := site.peak.Load(); peak > 40 {
			t.Errorf("%s: the four workers had up to %d requests", backend, peak)
		}
		held := 0
		for _, poll := range polls {
			if poll.Want(t, http.StatusOK, "").Took > pollLength+3*time.Second {
				held++
			}
		}
		if held > len(polls)/10 { // a poll beyond the number that the previous node had needs a slot
			t.Errorf("%d of %d long polls have waited", held, len(polls))
		}
	}, func(c *node.Config) { c.ConfigPath = path })
}

// withRoutesOf returns a configuration with the routes of a file.
func withRoutesOf(t *testing.T, c node.Config, path string) node.Config {
	t.Helper()
	loaded, _, err := node.FromEnv([]string{"CONFIG_PATH=" + path}, "node")
	if err != nil {
		t.Fatal(err)
	}
	c.Routes, c.Targets = loaded.Routes, loaded.Targets
	return c
}

func TestNamedBotWeighsLessThanTheNewVisitors(t *testing.T) {
	const route = `routes: {api: {listen: ":3000", url: "http://web.test", max_concurrent: 4, anonymous: true, trusted_proxies: [0.0.0.0/0]}}`
	fixture.PlayFile(t, route, func(t *testing.T, s *fixture.Stage) {
		defer servePrivately(s, func(http.ResponseWriter, *http.Request) { time.Sleep(time.Second) })()
		call := func(address int, agent string) *fixture.ViaCall {
			c := s.CallPort("GET", "/page", "X-Forwarded-For", fmt.Sprint("198.18.0.", address), "User-Agent", agent)
			time.AfterFunc(6*time.Second, c.Cancel)
			return c
		}
		var visits []*fixture.ViaCall
		for i := range 150 { // the people want three quarters of the capacity, and so does the bot
			call(0, "Mozilla/5.0 (compatible; ExampleBot/1.0)")
			visits = append(visits, call(1+i, "Mozilla/5.0 (X11)"))
			time.Sleep(time.Second / 3)
		}
		time.Sleep(10 * time.Second)
		served := 0
		for _, c := range visits[50:] {
			if c.Wait().Status == http.StatusOK {
				served++
			}
		}
		if served < 95 {
			t.Errorf("%d of 100 people were served", served)
		}
	})
}
