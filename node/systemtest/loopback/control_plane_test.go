package loopback_test

import (
	"context"
	"crypto/ecdh"
	"crypto/ed25519"
	"crypto/rand"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.yaml.in/yaml/v4"

	"github.com/aquifer-fleet/aquifer/internal/valkey/valkeytest"
	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/l8"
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
		n, err := node.New(mustConfig(t, "AQUIFER_REGISTRY_URL=http://localhost/register", "DB_PATH=store"), node.Deps{Listen: listen, FS: fs})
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
	text, err := os.ReadFile("../../../deploy/canalis/compose.yaml")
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

// canalisRecipe runs the nodes of deploy/canalis/compose.yaml with a real Valkey and the fake Canalis.
type canalisRecipe struct {
	*valkeyFixture
	canalis *registrytest.Canalis
	gateway *testNode
	nodes   map[string]*testNode // by the address that Canalis sees
}

func newCanalisRecipe(t *testing.T) *canalisRecipe {
	t.Helper()
	r := &canalisRecipe{valkeyFixture: newValkeyFixture(t), canalis: registrytest.NewCanalis(http.DefaultTransport), nodes: make(map[string]*testNode)}
	r.canalis.MirrorTo(func(command ...string) { r.Do(command...) })
	gateway := httptest.NewServer(r.canalis)
	t.Cleanup(func() { gateway.Close(); r.canalis.Close() })
	r.gateway = &testNode{t: t, url: gateway.URL}
	return r
}

// start runs a service of the recipe on fs, with further settings.
func (r *canalisRecipe) start(service string, fs vfs.FS, extra ...string) *testNode {
	r.t.Helper()
	local := strings.NewReplacer("http://canalis:8080", r.gateway.url, "valkey://valkey:6379", r.URL(), "/etc/aquifer/", "../../../deploy/")
	environ := append(composeEnvironment(r.t, service, local),
		"AQUIFER_LISTEN=127.0.0.1:0", "AQUIFER_REGISTRY_INTERVAL_SECONDS=1", "AQUIFER_MEMORY_LIMIT_MB=0")
	n := &testNode{t: r.t, fs: fs, cfg: mustConfig(r.t, append(environ, extra...)...)}
	n.cfg.Targets.Default.RPS = 1000 // the target has another address than in the recipe
	n.start()
	r.t.Cleanup(func() { n.stop() })
	r.nodes[strings.TrimPrefix(n.url, "http://")] = n
	return n
}

func (r *canalisRecipe) awaitInstances(want int) {
	r.t.Helper()
	until(r.t, fmt.Sprint(want), func() string { return fmt.Sprint(len(r.canalis.Instances())) })
}

func (r *canalisRecipe) submitAs(user string) response {
	return r.gateway.do(http.MethodPost, "/jobs", fmt.Sprintf(`{"user_id":%q,"idempotent_key":"k","method":"GET","url":%q}`, user, r.target.URL))
}

// wantPlaced checks that the job of each of 20 users is stored on the node that Canalis has assigned.
func (r *canalisRecipe) wantPlaced() {
	r.t.Helper()
	for i := range 20 {
		user := fmt.Sprint("user-", i)
		got := r.submitAs(user)
		if got.code != http.StatusCreated {
			r.t.Fatalf("%s: got %d %s", user, got.code, got.body)
		}
		if stored := r.nodes[r.canalis.Assignment(user)].do(http.MethodGet, "/jobs?user_id="+user, ""); !strings.Contains(stored.body, got.got.JobID) {
			r.t.Errorf("the job of %s is not on its assigned node: %s", user, stored.body)
		}
	}
}

// fillableDisk reports free as its available bytes.
type fillableDisk struct {
	vfs.FS
	free atomic.Uint64
}

func (d *fillableDisk) GetDiskUsage(string) (vfs.DiskUsage, error) {
	return vfs.DiskUsage{AvailBytes: d.free.Load(), TotalBytes: 100 << 30}, nil
}

func TestCanalisKeepsItsBacklogUntilTheNodeIsReady(t *testing.T) {
	t.Parallel()
	r := newCanalisRecipe(t)
	var clients sync.WaitGroup
	for i := range 40 {
		clients.Go(func() {
			if got := r.submitAs(fmt.Sprint("user-", i)); got.code != http.StatusCreated {
				t.Errorf("job %d: got %d %s", i, got.code, got.body)
			}
		})
	}
	disk := &fillableDisk{FS: vfs.NewMem()}
	disk.free.Store(100 << 20) // enough to open the store, but not to be ready
	r.start("node-1", disk, "AQUIFER_DB_MAX_BYTES=1000000000")
	until(t, "[draining]", func() string { return fmt.Sprint(r.canalis.States()) })
	disk.free.Store(50 << 30)
	clients.Wait()
}

func TestCanalisRecipeKeepsANodeReserved(t *testing.T) {
	t.Parallel()
	r := newCanalisRecipe(t)
	reserved := r.start("node-1", vfs.NewMem(), "AQUIFER_REGISTRY_RESERVED_FOR=user-7")
	r.start("node-2", vfs.NewMem())
	r.awaitInstances(2)
	r.wantPlaced()
	if jobs := reserved.do(http.MethodGet, "/jobs", "").body; strings.Count(jobs, `"job_id"`) != 1 || !strings.Contains(jobs, "user-7") {
		t.Errorf("the reserved node has %s", jobs)
	}
}

func TestCanalisRecipeRunsAJobOnceWhenItsUserMoves(t *testing.T) {
	t.Parallel()
	r := newCanalisRecipe(t)
	leaving := r.start("node-1", vfs.NewMem())
	first := r.submitAs("ada")
	r.start("node-2", vfs.NewMem())
	leaving.stop()
	if repeat := r.submitAs("ada"); repeat.code != http.StatusOK || repeat.got.JobID != first.got.JobID {
		t.Errorf("the repeat of %s got %d %s", first.body, repeat.code, repeat.body)
	}
}

func TestNodeRepeatsTheHandshakeWithACanalisThatLostItsState(t *testing.T) {
	t.Parallel()
	r := newCanalisRecipe(t)
	n := r.start("node-1", vfs.NewMem())
	for range 2 { // first after unsigned pings, and then with the trust of other keys
		r.awaitInstances(1)
		_, key, _ := ed25519.GenerateKey(rand.Reader)
		encryption, _ := ecdh.X25519().GenerateKey(rand.Reader)
		verifier, err := l8.NewReceiver(l8.Config{Key: key, EncryptionKey: encryption, Senders: l8.FetchKeys(http.DefaultTransport, n.url)})
		if err != nil {
			t.Fatal(err)
		}
		r.canalis.RequireSignedPings(verifier.Handler)
		r.canalis.LoseState()
	}
	r.awaitInstances(1)
}

func TestClusterOnTheValkeyOfCanalisHonorsItsAssignments(t *testing.T) {
	for name, secret := range map[string]string{"with a peer secret": "a secret of this fleet", "without a peer secret": ""} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newCanalisRecipe(t)
			for _, id := range []string{"node-1", "node-2"} {
				port := fmt.Sprint(":", valkeytest.FreePort(t))
				r.start(id, vfs.NewMem(), "AQUIFER_CLUSTER_ENABLED=true", "AQUIFER_CLUSTER_PROVIDER=valkey", "AQUIFER_PEER_SECRET="+secret,
					"AQUIFER_LISTEN=127.0.0.1"+port, "AQUIFER_CLUSTER_SELF_ADDR=http://localhost"+port,
					"AQUIFER_CLUSTER_HEARTBEAT_SECONDS=1", "AQUIFER_CLUSTER_INSTANCE_TTL_SECONDS=60", "AQUIFER_CLUSTER_VALKEY_TIMEOUT_MS=10000")
			}
			r.awaitInstances(2)
			for _, n := range r.nodes {
				until(t, `"members":2`, n.health)
			}
			r.wantPlaced()
			for _, n := range r.nodes {
				if h := n.health(); !strings.Contains(h, `"members":2`) || !strings.Contains(h, `"advertised_rps"`) {
					t.Errorf("the health is %s", h)
				}
			}
		})
	}
}

func TestClusterWarnsThatItOverridesThePlacementOfCanalis(t *testing.T) {
	for _, name := range []string{"AQUIFER_REGISTRY_RESERVED_FOR", "AQUIFER_REGISTRY_ROLE", "AQUIFER_REGISTRY_POOLS"} {
		alone := []string{"AQUIFER_REGISTRY_URL=http://canalis/register", "AQUIFER_TRUSTED_NETWORKS=private", name + "=ws"}
		mustConfig(t, alone...)
		_, warnings, err := node.FromEnv(append(alone, "AQUIFER_CLUSTER_ENABLED=true", "AQUIFER_CLUSTER_SELF_ADDR=http://a:8080"), "a")
		if err != nil || len(warnings) != 1 || warnings[0].Name != name {
			t.Errorf("%s: %v, warnings %v", name, err, warnings)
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
