// These tests run whole nodes on real sockets and in real time, most of them with a real Valkey.
package loopback_test

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/aquifer-fleet/aquifer/internal/testkit/metrictest"
	"github.com/aquifer-fleet/aquifer/internal/valkey/valkeytest"
	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/job"
)

func mustConfig(t testing.TB, environ ...string) node.Config {
	t.Helper()
	c, warnings, err := node.FromEnv(environ, "host-1")
	if err != nil {
		t.Fatal(err)
	}
	if len(warnings) > 0 {
		t.Fatalf("warnings: %v", warnings)
	}
	return c
}

func request(t *testing.T, method, url, body string) string {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), method, url, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	resp, err := http.DefaultTransport.RoundTrip(req)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = resp.Body.Close() }()
	answer, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return string(answer)
}

// testNode is a node that shares only a Valkey with other nodes. Its disk survives a restart.
type testNode struct {
	t        *testing.T
	cfg      node.Config
	fs       vfs.FS
	registry *prometheus.Registry
	url      string
	stop     func()
}

// valkeyFixture is a Valkey, a target and a webhook receiver.
type valkeyFixture struct {
	*valkeytest.Server
	t                *testing.T
	target, receiver *httptest.Server
	calls            atomic.Int64
	receiverDown     atomic.Bool // makes the receiver respond with 503
}

func newValkeyFixture(t *testing.T) *valkeyFixture {
	t.Helper()
	w := &valkeyFixture{Server: valkeytest.Start(t), t: t}
	w.target = httptest.NewServer(http.HandlerFunc(func(rw http.ResponseWriter, _ *http.Request) {
		w.calls.Add(1)
		_, _ = io.WriteString(rw, "done")
	}))
	t.Cleanup(w.target.Close)
	w.receiver = httptest.NewServer(http.HandlerFunc(func(rw http.ResponseWriter, _ *http.Request) {
		if w.receiverDown.Load() {
			rw.WriteHeader(http.StatusServiceUnavailable)
		}
	}))
	t.Cleanup(w.receiver.Close)
	return w
}

// node starts a new node, which runs until the test ends.
func (w *valkeyFixture) node(name string, environ ...string) *testNode {
	w.t.Helper()
	n := &testNode{t: w.t, fs: vfs.NewMem()}
	n.cfg = mustConfig(w.t, append([]string{
		"AQUIFER_LISTEN=127.0.0.1:0", "AQUIFER_NODE_ID=" + name, "AQUIFER_SHUTDOWN_QUIESCE_MS=0", "AQUIFER_SHUTDOWN_TIMEOUT_SECONDS=600",
		"AQUIFER_VALKEY_URL=" + w.URL(), "AQUIFER_REMOTE_IDEMPOTENCY_ENABLED=true", "AQUIFER_REMOTE_RESULT_ENABLED=true",
		"AQUIFER_REMOTE_IDEMPOTENCY_TIMEOUT_MS=10000", // generous, for a busy machine
	}, environ...)...)
	for _, d := range []*node.Target{&n.cfg.Targets.Default, &n.cfg.Webhooks.Default} {
		d.RPS, d.MaxConcurrent = 1000, 10
	}
	n.start()
	w.t.Cleanup(func() { n.stop() })
	return n
}

// start runs the node on its existing disk.
func (n *testNode) start() {
	n.t.Helper()
	n.registry = prometheus.NewRegistry()
	made, err := node.New(n.cfg, node.Deps{FS: n.fs, Registry: n.registry})
	if err != nil {
		n.t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		if err := made.Run(ctx); err != nil {
			n.t.Error(err)
		}
	}()
	n.stop = func() {
		cancel()
		<-ended
	}
	select {
	case <-made.Ready():
		n.url = "http://" + made.Addr().String()
	case <-ended:
		n.t.Fatal("the node has ended")
	}
}

// response is a node's HTTP response.
type response struct {
	code int
	body string
	got  struct {
		JobID           string     `json:"job_id"`
		Status          job.Status `json:"status"`
		Duplicate       bool       `json:"duplicate"`
		PayloadMismatch bool       `json:"payload_mismatch"`
		ResultKey       string     `json:"result_key"`
	}
}

func (n *testNode) do(method, path, body string) (a response) {
	n.t.Helper()
	req, err := http.NewRequestWithContext(n.t.Context(), method, n.url+path, strings.NewReader(body))
	if err != nil {
		n.t.Error(err)
		return a
	}
	req.Header.Set("Content-Type", "application/json")
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		n.t.Error(err)
		return a
	}
	defer func() { _ = resp.Body.Close() }()
	text, err := io.ReadAll(resp.Body)
	if err == nil {
		err = json.Unmarshal(text, &a.got)
	}
	if err != nil {
		n.t.Errorf("%s: %v", text, err)
	}
	a.code, a.body = resp.StatusCode, string(text)
	return a
}

// submit submits a job with the given key for a path of the target.
func (w *valkeyFixture) submit(n *testNode, key, path string) response {
	return n.do(http.MethodPost, "/jobs", fmt.Sprintf(
		`{"user_id":"u","idempotent_key":%q,"method":"POST","url":"%s%s","webhook_url":"%s/"}`, key, w.target.URL, path, w.receiver.URL))
}

func (n *testNode) result(key string) response {
	n.t.Helper()
	return n.do(http.MethodGet, "/results?user_id=u&idempotent_key="+key, "")
}

// until waits until text returns a string that contains part.
func until(t *testing.T, part string, text func() string) {
	t.Helper()
	valkeytest.Until(t, func() error {
		if got := text(); !strings.Contains(got, part) {
			return fmt.Errorf("got %q, want %s", got, part)
		}
		return nil
	})
}

// awaitValue waits until the value of a Valkey key contains want.
func (w *valkeyFixture) awaitValue(key, want string) {
	w.t.Helper()
	until(w.t, want, func() string { return w.Get(key) })
}

func entryKey(name string) string {
	return "aqueduct:idempotency:" + job.Key{UserID: "u", Name: name}.WireHash()
}

func resultKey(name string) string {
	return "aqueduct:result:" + job.Key{UserID: "u", Name: name}.WireHash()
}

// counter returns the value of a metric of the node's current run.
func (n *testNode) counter(name, outcome string) float64 {
	n.t.Helper()
	return metrictest.Value(n.t, n.registry, name, outcome)
}
