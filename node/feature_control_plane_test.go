package node

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.yaml.in/yaml/v4"

	"github.com/aquifer-fleet/aquifer/cluster/valkey/valkeytest"
	"github.com/aquifer-fleet/aquifer/registry/registrytest"
)

// A node without a TCP port to advertise does not start. It leaves the store untouched and releases its listener.
func TestStartWithoutAPortToAdvertise(t *testing.T) {
	socket, fs := filepath.Join(t.TempDir(), "api"), vfs.NewMem()
	listen := func(ctx context.Context, _, _ string) (net.Listener, error) {
		var lc net.ListenConfig
		return lc.Listen(ctx, "unix", socket)
	}
	for range 2 {
		n, err := New(mustConfig(t, "AQUIFER_REGISTRY_URL=http://canalis/register", "DB_PATH=store"), Deps{Listen: listen, FS: fs})
		if err != nil {
			t.Fatal(err)
		}
		if err := n.Run(t.Context()); err == nil || !strings.Contains(err.Error(), "AQUIFER_LISTEN or PORT must") || !strings.Contains(err.Error(), socket) {
			t.Errorf("got %v", err)
		}
	}
	if _, err := fs.Stat("store"); err == nil {
		t.Error("the store was touched")
	}
}

// composeEnvironment returns the settings of a service in deploy/canalis/compose.yaml, after applying local to each value.
func composeEnvironment(t *testing.T, service string, local *strings.Replacer) (environ []string) {
	t.Helper()
	var file struct {
		Services map[string]struct{ Environment map[string]string }
	}
	text, err := os.ReadFile("../deploy/canalis/compose.yaml")
	if err == nil {
		err = yaml.Unmarshal(text, &file)
	}
	if err != nil {
		t.Fatal(err)
	}
	for name, value := range file.Services[service].Environment {
		environ = append(environ, name+"="+local.Replace(value))
	}
	return environ
}

func TestTwoNodesBehindCanalis(t *testing.T) {
	for name, extra := range map[string][]string{"with a peer secret": nil, "without a peer secret": {"AQUIFER_PEER_SECRET="}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newValkeyFixture(t)
			canalis := registrytest.NewCanalis(http.DefaultTransport)
			canalis.MirrorTo(func(command ...string) { w.Do(command...) })
			gateway := httptest.NewServer(canalis)
			t.Cleanup(func() { gateway.Close(); canalis.Close() })
			nodes := make(map[string]*testNode) // by the address that Canalis sees
			for _, id := range []string{"node-1", "node-2"} {
				port := fmt.Sprint(":", valkeytest.FreePort(t))
				environ := composeEnvironment(t, id, strings.NewReplacer("http://canalis:8080", gateway.URL, "valkey://valkey:6379", w.URL(),
					id+":8080", "localhost"+port, "/etc/aquifer/", "../deploy/"))
				environ = append(environ, "AQUIFER_LISTEN=127.0.0.1"+port, "AQUIFER_CLUSTER_HEARTBEAT_SECONDS=1", "AQUIFER_CLUSTER_INSTANCE_TTL_SECONDS=60",
					"AQUIFER_CLUSTER_VALKEY_TIMEOUT_MS=10000", "AQUIFER_REGISTRY_INTERVAL_SECONDS=1", "AQUIFER_MEMORY_LIMIT_MB=0", "AQUIFER_DB_MAX_BYTES=0")
				nodes["127.0.0.1"+port] = w.node(id, append(environ, extra...)...)
			}
			until(t, "2", func() string { return fmt.Sprint(len(canalis.Instances())) })
			for _, n := range nodes {
				until(t, `"members":2`, n.health)
				until(t, `"ready"`, func() string { return n.do(http.MethodGet, "/ready", "").body })
			}
			submitThroughCanalis(t, w, &testNode{t: t, url: gateway.URL}, func(user string) *testNode { return nodes[canalis.Assignment(user)] })
			for _, n := range nodes {
				if h := n.health(); !strings.Contains(h, `"members":2`) || !strings.Contains(h, `"advertised_rps"`) {
					t.Errorf("the health is %s", h)
				}
			}
		})
	}
}

// submitThroughCanalis checks that the job of each of 20 users is stored on the node that Canalis has assigned.
func submitThroughCanalis(t *testing.T, w *valkeyFixture, gateway *testNode, assigned func(user string) *testNode) {
	t.Helper()
	for i := range 20 {
		user := fmt.Sprint("user-", i)
		got := gateway.do(http.MethodPost, "/jobs", fmt.Sprintf(`{"user_id":%q,"idempotent_key":"k","method":"GET","url":%q}`, user, w.target.URL))
		if got.code != http.StatusCreated {
			t.Fatalf("%s: got %d %s", user, got.code, got.body)
		}
		if stored := assigned(user).do(http.MethodGet, "/jobs?user_id="+user, ""); !strings.Contains(stored.body, got.got.JobID) {
			t.Errorf("the job of %s is not on its assigned node: %s", user, stored.body)
		}
	}
}

// Before drain mode deletes a job, it writes the key and the result to Valkey again, even if Valkey has lost them.
func TestLedgerFlushRestoresLostResults(t *testing.T) {
	t.Parallel()
	w := newValkeyFixture(t)
	a := w.node("a", "AQUIFER_DRAIN_ENABLED=true", "AQUIFER_DRAIN_SINK=valkey")
	w.submit(a, "k", "/")
	w.awaitValue(entryKey("k"), `"completed"`)
	before := w.Get(resultKey("k"))
	w.Do("FLUSHALL")
	a.stop() // flushes the ledger
	if entry := w.Get(entryKey("k")); !strings.Contains(entry, `"result_key":"`+resultKey("k")+`"`) {
		t.Errorf("Valkey has %s", entry)
	}
	if after := w.Get(resultKey("k")); after != before || !strings.Contains(after, `"body":"done"`) {
		t.Errorf("Valkey has the result %s, and had %s", after, before)
	}
}
