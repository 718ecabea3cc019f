// Package console_test tests the web console in Chromium, against real nodes.
package console_test

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
)

// Hosts that are not listed get one request in 1,000 seconds, so their jobs stay queued.
const limits = `
defaults: {rps: 0.001}
upstreams:
  api.example.com: {rps: 20, max_concurrent: 8}
  search.example.com: {rps: 20, max_concurrent: 4}
  billing.example.com: {rps: 5, max_concurrent: 2}
  bulk.example.com: {rps: 2000, max_concurrent: 16}
  llm.example.com: {rps: 20, max_concurrent: 8, cost_per_minute: 2}
webhooks: {rps: 100, max_concurrent: 8}
routes:
  api: {url: "http://api.example.com"}
  llm: {url: "http://models.example.com", rps: 20, max_concurrent: 8}
`

// siteAddress is the listen of a site's route. The node gets a free port in its place.
const siteAddress = "127.0.0.1:3000"

// testNode is a real node on a loopback port. Its connections to all named hosts go to one test server.
type testNode struct {
	t        *testing.T
	url      string
	client   *client.Client // needs no token
	stop     func()
	settings []string // for a restart
	keys     atomic.Int64
	down     *atomic.Bool // makes the test server respond with 502
	hold     *sync.Mutex  // delays the responses to /unauthorized
}

// startNode runs a node until the test ends. In env, SELF stands for the node's URL.
func startNode(t *testing.T, env ...string) *testNode {
	t.Helper()
	return startNodeAt(t, listen(t), env...)
}

func listen(t *testing.T) net.Listener {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	return listener
}

// startRegions runs the regions ord and ams, with two nodes each.
func startRegions(t *testing.T, env ...string) (ord, ams []*testNode) {
	t.Helper()
	listeners := []net.Listener{listen(t), listen(t), listen(t), listen(t)}
	ids := []string{"ord-1", "ord-2", "ams-1", "ams-2"}
	url := func(i int) string { return "http://" + listeners[i].Addr().String() }
	var nodes []*testNode
	for i, id := range ids {
		peer, remote := i^1, i&2^2
		nodes = append(nodes, startNodeAt(t, listeners[i], append([]string{
			"AQUIFER_PEER_SECRET=a secret of all the nodes", "AQUIFER_MAX_PENDING_PER_UPSTREAM=0",
			"AQUIFER_REGION=" + id[:3], "AQUIFER_REGIONS=" + ids[remote][:3] + "=" + url(remote),
			"AQUIFER_CLUSTER_ENABLED=true", "AQUIFER_CLUSTER_SELF_ID=" + id, "AQUIFER_CLUSTER_SELF_ADDR=SELF",
			"AQUIFER_CLUSTER_MEMBERS=" + id + "=SELF," + ids[peer] + "=" + url(peer),
		}, env...)...))
	}
	for _, n := range nodes {
		eventually(t, func() error {
			stats, err := n.client.StatsIn(t.Context(), client.ScopeFleet)
			if err == nil && stats.Nodes != len(nodes) {
				err = fmt.Errorf("%d nodes have reported", stats.Nodes)
			}
			return cmp.Or(err, n.client.Ready(t.Context()))
		})
	}
	return nodes[:2], nodes[2:]
}

// eventually waits until try succeeds.
func eventually(t *testing.T, try func() error) {
	t.Helper()
	deadline := time.Now().Add(patience)
	poll := time.NewTicker(100 * time.Millisecond)
	defer poll.Stop()
	for err := try(); err != nil; err = try() {
		if time.Now().After(deadline) {
			t.Fatal(err)
		}
		<-poll.C
	}
}

func startNodeAt(t *testing.T, listener net.Listener, env ...string) *testNode {
	t.Helper()
	down, hold := new(atomic.Bool), new(sync.Mutex)
	target := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/unauthorized" {
			hold.Lock()
			defer hold.Unlock()
		}
		if down.Load() {
			w.WriteHeader(http.StatusBadGateway)
			return
		}
		serveTarget(w, r)
	}))
	t.Cleanup(target.Close)
	url, dir := "http://"+listener.Addr().String(), t.TempDir()
	check(t, os.WriteFile(filepath.Join(dir, "limits.yaml"), []byte(limits), 0o600))
	settings := []string{
		"DB_PATH=" + filepath.Join(dir, "db"), "CONFIG_PATH=" + filepath.Join(dir, "limits.yaml"),
		"AQUIFER_SHUTDOWN_QUIESCE_MS=0", "AQUIFER_SHUTDOWN_TIMEOUT_SECONDS=1", "AQUIFER_MEMORY_LIMIT_MB=0", "AQUIFER_MAX_SYNC_LAG_MS=0",
	}
	for _, setting := range env {
		settings = append(settings, strings.ReplaceAll(setting, "=SELF", "="+url))
	}
	cfg, _, err := node.FromEnv(settings, "test")
	check(t, err)
	n, err := node.New(cfg, node.Deps{
		Listen: func(_ context.Context, _, address string) (net.Listener, error) {
			if address == siteAddress {
				return listen(t), nil
			}
			return listener, nil
		},
		Dial: func(ctx context.Context, network, address string) (net.Conn, error) {
			if !strings.HasPrefix(address, "127.0.0.1:") {
				address = target.Listener.Addr().String()
			}
			return new(net.Dialer).DialContext(ctx, network, address)
		},
	})
	check(t, err)
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		if err := n.Run(ctx); err != nil {
			t.Log("node:", err)
		}
	}()
	stop := func() { cancel(); <-done }
	t.Cleanup(stop)
	select {
	case <-n.Ready():
	case <-done:
		t.Fatal("the node did not start")
	}
	return &testNode{t: t, url: url, client: n.Client(), stop: stop, settings: settings, down: down, hold: hold}
}

func serveTarget(w http.ResponseWriter, r *http.Request) {
	switch r.URL.Path {
	case "/.well-known/l8":
		http.NotFound(w, r)
	case "/fail":
		http.Error(w, markup, http.StatusInternalServerError)
	case "/unauthorized":
		w.WriteHeader(http.StatusUnauthorized)
	case "/v1/chat/completions":
		serveCompletion(w, r)
	case "/v1/embeddings":
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprint(w, `{"data": [{"embedding": [1]}]}`)
	case "/v1/responses":
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprint(w, `{"error": {"message": "the model has crashed"}}`)
	case "/socket":
		serveSocket(w, r)
	case "/html":
		w.Header().Set("Content-Security-Policy", "script-src 'unsafe-inline'")
		fmt.Fprint(w, `<!doctype html><body>inert<script>document.body.innerText = "ran"</script>`)
	case "/search":
		w.Header().Set("X-Aqueduct-Rps", "4")
		fallthrough
	default:
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprint(w, `{"ok": true}`)
	}
}

// submit submits count copies of a job, and returns the ID of the last copy. Their keys start with that of s.
func (n *testNode) submit(count int, s client.Submission) string {
	n.t.Helper()
	batch, prefix := make([]client.Submission, count), s.IdempotentKey
	for i := range batch {
		s.Method, s.IdempotentKey = http.MethodPost, fmt.Sprint(prefix, n.keys.Add(1))
		batch[i] = s
	}
	results, err := n.client.SubmitBatch(n.t.Context(), batch)
	check(n.t, err)
	for _, result := range results {
		check(n.t, result.Err)
	}
	return results[count-1].Receipt.JobID
}

// call sends a request without a token, and returns the response with its body.
func (n *testNode) call(method, path string) (*http.Response, string) {
	n.t.Helper()
	req, err := http.NewRequest(method, n.url+path, http.NoBody)
	check(n.t, err)
	resp, err := http.DefaultClient.Do(req)
	check(n.t, err)
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	check(n.t, err)
	return resp, string(body)
}

// expect fails the test unless the response to a request contains want.
func (n *testNode) expect(method, path, want string) {
	n.t.Helper()
	if _, body := n.call(method, path); !strings.Contains(body, want) {
		n.t.Fatalf("%s %s: got %s, want it to contain %s", method, path, body, want)
	}
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
