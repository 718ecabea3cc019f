package node_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/aquifer-fleet/aquifer/internal/valkey/valkeytest"
	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
	"github.com/aquifer-fleet/aquifer/node/store/storetest"
)

// newEmbedded returns a node that opens no port and keeps its files in memory.
func newEmbedded(t *testing.T, cfg node.Config, deps node.Deps) *node.Node {
	t.Helper()
	cfg.ShutdownQuiesceMS = 0
	deps.NoListener, deps.FS = true, vfs.NewMem()
	deps.Listen = func(context.Context, string, string) (net.Listener, error) {
		return nil, errors.New("the node must not listen")
	}
	n, err := node.New(cfg, deps)
	if err != nil {
		t.Fatal(err)
	}
	return n
}

// run runs n until stop is called or the test ends.
func run(t *testing.T, n *node.Node) (stop func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- n.Run(ctx) }()
	stop = sync.OnceFunc(func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(stop)
	return stop
}

func newTarget(t *testing.T) *httptest.Server {
	t.Helper()
	target := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "done") }))
	t.Cleanup(target.Close)
	return target
}

func submit(t *testing.T, c *client.Client, url string) (id string) {
	t.Helper()
	receipt, err := c.Submit(t.Context(), client.Submission{UserID: "u", IdempotentKey: "k", Method: http.MethodGet, URL: url})
	if err != nil {
		t.Fatal(err)
	}
	return receipt.JobID
}

func awaitCompleted(t *testing.T, c *client.Client, id string) {
	t.Helper()
	for _, err := range c.Watch(t.Context(), id, "") {
		if err != nil {
			t.Fatal(err)
		}
	}
	if j, err := c.Get(t.Context(), id); err != nil || j.Status != job.Completed || j.Result.Body != "done" {
		t.Fatalf("got %+v, %v", j, err)
	}
}

func status(ctx context.Context, n *node.Node, method, path string) int {
	w := httptest.NewRecorder()
	n.Handler().ServeHTTP(w, localRequest(ctx, method, path, nil))
	return w.Code
}

func TestDefaultConfigIgnoresTheEnvironment(t *testing.T) {
	t.Setenv("PORT", "9")
	got := node.DefaultConfig()
	want, _, err := node.FromEnv(nil, got.NodeID)
	if err != nil || !reflect.DeepEqual(got, want) || got.Listen != ":8080" {
		t.Errorf("got %+v, want %+v, %v", got, want, err)
	}
	if err := got.Validate(); err != nil {
		t.Error(err)
	}
}

func TestClientWorksWithoutAListener(t *testing.T) {
	n := newEmbedded(t, node.DefaultConfig(), node.Deps{})
	c := n.Client()
	run(t, n)
	awaitCompleted(t, c, submit(t, c, newTarget(t).URL))
	if addr := n.Addr(); addr != nil {
		t.Errorf("the node has the address %v", addr)
	}
}

func TestHandlerServesOnlyWhileTheNodeRuns(t *testing.T) {
	n := newEmbedded(t, node.DefaultConfig(), node.Deps{})
	cancelled, cancel := context.WithCancel(t.Context())
	cancel()
	if got := status(cancelled, n, http.MethodGet, "/ready"); got != http.StatusServiceUnavailable {
		t.Errorf("a cancelled request before Run: status %d", got)
	}
	early := make(chan int, 1)
	go func() { early <- status(t.Context(), n, http.MethodGet, "/ready") }()
	stop := run(t, n)
	if got := <-early; got != http.StatusOK {
		t.Errorf("a request before Run: status %d", got)
	}
	stop()
	if got := status(t.Context(), n, http.MethodGet, "/health"); got != http.StatusServiceUnavailable {
		t.Errorf("a request after the shutdown: status %d", got)
	}
}

func TestRegistryNeedsAListener(t *testing.T) {
	cfg := node.DefaultConfig()
	cfg.Registry.URL = "http://127.0.0.1:1/"
	if _, err := node.New(cfg, node.Deps{NoListener: true}); err == nil || !strings.Contains(err.Error(), "NoListener") {
		t.Errorf("got %v", err)
	}
}

// The in-memory store of storetest has none of the optional methods. The cluster settings also enable handoff.
func TestCustomStoreKeepsWorkAcrossARestart(t *testing.T) {
	disk, target := storetest.NewDisk(t), newTarget(t)
	host := "/targets/" + strings.TrimPrefix(target.URL, "http://")
	var opened store.Store
	deps := node.Deps{OpenStore: func(context.Context, node.StoreOptions) (_ store.Store, err error) {
		opened, err = disk.Open()
		return opened, err
	}}
	cfg := node.DefaultConfig()
	cfg.Cluster.Enabled, cfg.Cluster.SelfAddr, cfg.Cluster.PeerSecret = true, "http://127.0.0.1:1", []string{"a secret of sixteen bytes"}

	first := newEmbedded(t, cfg, deps)
	stop := run(t, first)
	valkeytest.Until(t, func() error { return first.Client().Ready(t.Context()) }) // the member list must settle first
	if got := status(t.Context(), first, http.MethodPost, host+"/pause"); got != http.StatusOK {
		t.Fatalf("pause: status %d", got)
	}
	id := submit(t, first.Client(), target.URL)
	stop()
	if err := opened.Sync(t.Context()); !errors.Is(err, store.ErrClosed) {
		t.Errorf("the store was not closed: %v", err)
	}

	second := newEmbedded(t, cfg, deps)
	run(t, second)
	if got := status(t.Context(), second, http.MethodPost, host+"/resume"); got != http.StatusOK {
		t.Fatalf("resume: status %d", got)
	}
	awaitCompleted(t, second.Client(), id)
}

func TestOpenStoreErrorFailsRunAndRequests(t *testing.T) {
	cfg, failure := node.DefaultConfig(), errors.New("no database")
	cfg.Drain.Enabled, cfg.Drain.WebhookURL = true, "http://127.0.0.1:1/"
	n := newEmbedded(t, cfg, node.Deps{OpenStore: func(_ context.Context, o node.StoreOptions) (store.Store, error) {
		if o.Path != cfg.DBPath || !o.Ledger || o.Logger == nil || o.Registerer == nil {
			t.Errorf("got options %+v", o)
		}
		return nil, failure
	}})
	if err := n.Run(t.Context()); !errors.Is(err, failure) {
		t.Errorf("got %v", err)
	}
	if got := status(t.Context(), n, http.MethodGet, "/ready"); got != http.StatusServiceUnavailable {
		t.Errorf("status %d", got)
	}
}

func TestRegionsNeedAStoreWithPins(t *testing.T) {
	cfg := node.DefaultConfig()
	cfg.Regions.Self, cfg.Regions.Static = "here", []string{"there=http://127.0.0.1:1"}
	n := newEmbedded(t, cfg, node.Deps{OpenStore: func(context.Context, node.StoreOptions) (store.Store, error) {
		return storetest.NewDisk(t).Open()
	}})
	if err := n.Run(t.Context()); err == nil || !strings.Contains(err.Error(), "redirect.Pins") {
		t.Errorf("got %v", err)
	}
}

func TestOnJobEventReportsEachStepEvenIfItPanics(t *testing.T) {
	events := make(chan node.JobEvent, 16)
	n := newEmbedded(t, node.DefaultConfig(), node.Deps{OnJobEvent: func(e node.JobEvent) {
		events <- e
		panic("a bug of the embedding program")
	}})
	run(t, n)
	good := newTarget(t)
	bad := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusInternalServerError) }))
	defer bad.Close()
	for url, want := range map[string][]string{
		good.URL: {"queued 0 0", "dispatched 1 0", "completed 1 200", "webhook_delivered 1 200"},
		bad.URL:  {"queued 0 0", "dispatched 1 0", "failed 1 500", "webhook_failed 1 500"},
	} {
		receipt, err := n.Client().Submit(t.Context(), client.Submission{
			UserID: "ada", IdempotentKey: url, Method: http.MethodGet, URL: url, WebhookURL: url, MaxRetries: new(0), WebhookMaxRetries: new(0),
		})
		if err != nil {
			t.Fatal(err)
		}
		var got []string
		for range want {
			e := <-events
			if e.JobID != receipt.JobID || e.UserID != "ada" || e.Target != url {
				t.Errorf("%+v does not describe job %s", e, receipt.JobID)
			}
			got = append(got, fmt.Sprintf("%s %d %d", e.Kind, e.Attempt, e.Status))
		}
		if !slices.Equal(got, want) {
			t.Errorf("got the events %q, want %q", got, want)
		}
	}
}

func TestKeyOfCancelledJobGetsAWarning(t *testing.T) {
	n := newEmbedded(t, node.DefaultConfig(), node.Deps{})
	run(t, n)
	submission := fmt.Sprintf(`{"user_id":"u","idempotent_key":"k","method":"GET","url":%q`, newTarget(t).URL)
	warned := func(path, rest string) (id string, _ bool) {
		w := httptest.NewRecorder()
		n.Handler().ServeHTTP(w, localRequest(t.Context(), http.MethodPost, path, strings.NewReader(submission+rest)))
		inBody, inHeader := strings.Contains(w.Body.String(), "was cancelled"), strings.Contains(w.Header().Get("X-Aqueduct-Warning"), "was cancelled")
		if inBody != inHeader {
			t.Errorf("%s: the body %s does not match the header %v", path, w.Body, w.Header())
		}
		return strings.Split(w.Body.String(), `"`)[3], inBody
	}
	const delayed = `,"delay_ms":3600000}`
	warned("/jobs", delayed)
	id, early := warned("/jobs", delayed)
	if _, err := n.Client().Cancel(t.Context(), id); err != nil || early {
		t.Fatalf("Cancel returned %v; warned before it: %v", err, early)
	}
	for _, path := range []string{"/jobs", "/proxy"} {
		if _, ok := warned(path, "}"); !ok {
			t.Errorf("%s has no warning", path)
		}
	}
}

func localRequest(ctx context.Context, method, path string, body io.Reader) *http.Request {
	r := httptest.NewRequestWithContext(ctx, method, path, body)
	r.RemoteAddr = "127.0.0.1:1"
	return r
}
