package loopback_test

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/internal/valkey/valkeytest"
	"github.com/aquifer-fleet/aquifer/node"
)

// A gossip port that is in use is reported by its setting before the node touches its disk.
func TestGossipPortInUse(t *testing.T) {
	for name, listen := range map[string]func(*testing.T) string{
		"TCP": func(t *testing.T) string {
			l, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { _ = l.Close() })
			return l.Addr().String()
		},
		"UDP": func(t *testing.T) string {
			l, err := net.ListenPacket("udp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { _ = l.Close() })
			return l.LocalAddr().String()
		},
	} {
		t.Run(name, func(t *testing.T) {
			at, disk := listen(t), vfs.NewMem()
			n, err := node.New(mustConfig(t, "AQUIFER_LISTEN=127.0.0.1:0", "AQUIFER_CLUSTER_ENABLED=true", "AQUIFER_CLUSTER_PROVIDER=gossip",
				"AQUIFER_CLUSTER_SELF_ADDR=http://127.0.0.1:1", "AQUIFER_CLUSTER_GOSSIP_BIND="+at), node.Deps{FS: disk})
			if err != nil {
				t.Fatal(err)
			}
			err = n.Run(t.Context())
			if err == nil || !strings.Contains(err.Error(), "AQUIFER_CLUSTER_GOSSIP_BIND is "+at) {
				t.Errorf("ended with %v", err)
			}
			if files, err := disk.List("."); len(files) != 0 {
				t.Errorf("on the disk: %q, %v", files, err)
			}
		})
	}
}

// A tenant with queued jobs stays assigned to this node without further requests, also after a restart. A user counts as one
// tenant, whichever API keys its jobs use.
func TestTenantsWithWorkStayAssigned(t *testing.T) {
	t.Parallel()
	w := newValkeyFixture(t)
	a := w.node("a", "AQUIFER_REMOTE_IDEMPOTENCY_ENABLED=false", "AQUIFER_REMOTE_RESULT_ENABLED=false", "AQUIFER_SHARED_IDEMPOTENCY_ENABLED=true",
		"AQUIFER_CLUSTER_ENABLED=true", "AQUIFER_CLUSTER_PROVIDER=valkey", "AQUIFER_CLUSTER_SELF_ID=a", "AQUIFER_CLUSTER_SELF_ADDR=http://127.0.0.1:1",
		"AQUIFER_CLUSTER_HEARTBEAT_SECONDS=1", "AQUIFER_CLUSTER_INSTANCE_TTL_SECONDS=60", "AQUIFER_CLUSTER_ASSIGNMENT_IDLE_SECONDS=1", "AQUIFER_CLUSTER_VALKEY_TIMEOUT_MS=10000")
	target := strings.TrimPrefix(w.target.URL, "http://")
	if got := a.do(http.MethodPost, "/targets/"+target+"/pause", ""); got.code != 200 {
		t.Fatalf("got %s", got.body)
	}
	submit := func(user, scope, key, headers string) {
		t.Helper()
		valkeytest.Until(t, func() error {
			got := a.do(http.MethodPost, "/jobs", fmt.Sprintf(`{"user_id":%q,"idempotency_scope":%q,"idempotent_key":%q,"method":"POST",`+
				`"url":"%s/","webhook_url":"%s/","headers":{%s}}`, user, scope, key, w.target.URL, w.receiver.URL, headers))
			if got.code != 201 {
				return errors.New(got.body)
			}
			return nil
		})
	}
	submit("ada", "user", "1", `"X-Api-Key":"one"`)
	submit("ada", "user", "2", `"X-Api-Key":"two"`)
	submit("bob", "shared", "3", "")
	name := func(key string) string {
		sum := sha256.Sum256([]byte(key))
		return "aqueduct:assignment:" + hex.EncodeToString(sum[:])
	}
	waiting := []string{name("ada"), name(cluster.SharedKey("3"))}
	outlive := func() { // waits longer than the TTL of an assignment that is not renewed
		t.Helper()
		for range 6 {
			before := w.Get("aqueduct:instance:a")
			valkeytest.Until(t, func() error {
				if w.Get("aqueduct:instance:a") == before {
					return errors.New("no new heartbeat")
				}
				return nil
			})
		}
		for _, key := range waiting {
			if got := w.Get(key); got != "a" {
				t.Errorf("%s belongs to %q", key, got)
			}
		}
	}
	outlive()
	a.stop()
	waiting = slices.Delete(waiting, 1, 2) // after a restart, a shared key is assigned again only by its next request
	w.Do("PERSIST", waiting[0])            // a start may take longer than the TTL; only the node can now release the assignment
	a.start()
	outlive()
	until(t, `"active_users":2`, func() string { return w.Get("aqueduct:instance:a") })
	if got := a.do(http.MethodPost, "/targets/"+target+"/resume", ""); got.code != 200 {
		t.Fatalf("got %s", got.body)
	}
	valkeytest.Until(t, func() error {
		if keys, _ := w.Do("KEYS", "aqueduct:assignment:*").AsStrSlice(); len(keys) != 0 {
			return fmt.Errorf("idle tenants are still assigned: %q", keys)
		}
		return nil
	})
}

// health returns the body of GET /health.
func (n *testNode) health() string {
	n.t.Helper()
	return n.do(http.MethodGet, "/health", "").body
}

// When all nodes lose Valkey, they agree among themselves to continue without it and keep accepting jobs for all tenants.
func TestAClusterLosesItsValkey(t *testing.T) {
	t.Parallel()
	w := newValkeyFixture(t)
	var nodes []*testNode
	for _, name := range []string{"a", "b"} {
		at := fmt.Sprint("127.0.0.1:", valkeytest.FreePort(t))
		nodes = append(nodes, w.node(name, "AQUIFER_LISTEN="+at, "AQUIFER_CLUSTER_ENABLED=true", "AQUIFER_CLUSTER_PROVIDER=valkey",
			"AQUIFER_CLUSTER_SELF_ID="+name, "AQUIFER_CLUSTER_SELF_ADDR=http://"+at, "AQUIFER_CLUSTER_HEARTBEAT_SECONDS=1",
			"AQUIFER_CLUSTER_INSTANCE_TTL_SECONDS=5", "AQUIFER_PEER_SECRET=a secret of these two", "AQUIFER_REMOTE_IDEMPOTENCY_TIMEOUT_MS=25"))
	}
	for _, n := range nodes {
		until(t, `"members":2`, n.health)
	}
	w.Kill()
	refused := 0 // a node that was starved of CPU rejects jobs until its peer assents again
	submit := func(round int) {
		t.Helper()
		for i := range 10 {
			body := fmt.Sprintf(
				`{"user_id":"user-%d","idempotent_key":"key-%d","method":"POST","url":"%s/","webhook_url":"%s/"}`, i, round, w.target.URL, w.receiver.URL)
			got := nodes[i%2].do(http.MethodPost, "/jobs", body)
			for try := 0; got.code == http.StatusServiceUnavailable && try < 200; try++ {
				refused++
				ctxtime.Sleep(t.Context(), 100*time.Millisecond)
				got = nodes[i%2].do(http.MethodPost, "/jobs", body)
			}
			if got.code != http.StatusCreated {
				t.Fatalf("round %d: %d %s", round, got.code, got.body)
			}
		}
	}
	const rounds = 120 // for 12 s: more than twice as long as a heartbeat lives
	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()
	for round := range rounds {
		submit(round)
		<-tick.C
	}
	if refused > 5*rounds {
		t.Errorf("%d of %d jobs were refused at first", refused, 10*rounds)
	}
	for _, n := range nodes {
		valkeytest.Until(t, func() error {
			if h := n.health(); !strings.Contains(h, `"stale_since":1`) {
				return fmt.Errorf("the node does not report a stale member list: %s", h)
			}
			if got := n.do(http.MethodGet, "/ready", ""); got.code != http.StatusOK {
				return fmt.Errorf("not ready: %s", got.body)
			}
			return nil
		})
	}
	w.Restart()
	for _, n := range nodes {
		valkeytest.Until(t, func() error {
			if h := n.health(); strings.Contains(h, "stale_since") || !strings.Contains(h, `"members":2`) {
				return fmt.Errorf("got %s", h)
			}
			return nil
		})
	}
	submit(rounds)
}
