// Package sessions_test runs recorded WebSocket sessions through the real binary. make e2e-realtime runs it.
package sessions_test

import (
	"context"
	"flag"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/testkit/child"
	"github.com/aquifer-fleet/aquifer/internal/testkit/port"
	"github.com/aquifer-fleet/aquifer/internal/valkey/valkeytest"
)

var (
	binary = flag.String("aquifer", os.Getenv("AQUIFER_BIN"), "absolute path of the binary; without it the tests are skipped") //nolint:forbidigo // not a setting of a node
	python = flag.String("python", "", "absolute path of a Python that has the packages of ../requirements.txt")
	caddy  = flag.String("caddy", "", "absolute path of Caddy; without it the chats are skipped")
	kills  = flag.Int("kills", 50, "kills of the serving node for each store")
)

// patience bounds each wait. Only a failing test waits that long.
const patience = 5 * time.Minute

// withEachStore runs a test with the settings of each transcript store.
func withEachStore(t *testing.T, test func(t *testing.T, shared bool, env ...string)) {
	if *binary == "" {
		t.Skip("needs -aquifer")
	}
	t.Run("pebble", func(t *testing.T) {
		t.Parallel()
		test(t, false)
	})
	t.Run("valkey", func(t *testing.T) {
		t.Parallel()
		test(t, true, "AQUIFER_VALKEY_URL="+valkeytest.Start(t).URL())
	})
}

// server is a process that listens on addr.
type server struct {
	*child.Process
	addr    string
	program child.Program
}

func newServer(t *testing.T, name, path string) *server {
	addr, err := port.Take()
	check(t, err)
	return &server{addr: addr, program: child.Program{Name: name, Path: path, Dir: t.TempDir()}}
}

// start runs the process until it is killed or the test ends.
func (s *server) start(t *testing.T) {
	t.Helper()
	var err error
	s.Process, err = child.Start(s.program)
	check(t, err)
	t.Cleanup(s.Kill)
	check(t, s.Await(t.Context(), patience, func(ctx context.Context) bool {
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", s.addr)
		return err == nil && conn.Close() == nil
	}))
}

// startCluster starts the members of a cluster, which is static unless env selects gossip.
func startCluster(t *testing.T, size int, env ...string) []*server {
	nodes := newCluster(t, size, env...)
	for _, n := range nodes {
		n.start(t)
	}
	return nodes
}

// newCluster is startCluster, but leaves the start to the caller.
func newCluster(t *testing.T, size int, env ...string) (nodes []*server) {
	var members, seeds []string
	for i := range size {
		nodes = append(nodes, newServer(t, fmt.Sprint("node", i), *binary))
		members = append(members, nodes[i].program.Name+"=http://"+nodes[i].addr)
		seed, err := port.Take()
		check(t, err)
		seeds = append(seeds, seed)
	}
	for i, n := range nodes {
		n.program.Env = append([]string{
			"AQUIFER_LISTEN=" + n.addr, "AQUIFER_CLUSTER_ENABLED=true", "AQUIFER_PEER_SECRET=known-to-all-the-nodes",
			"AQUIFER_CLUSTER_SELF_ID=" + n.program.Name, "AQUIFER_CLUSTER_SELF_ADDR=http://" + n.addr,
		}, env...)
		if slices.Contains(env, "AQUIFER_CLUSTER_PROVIDER=gossip") {
			n.program.Env = append(n.program.Env, "AQUIFER_CLUSTER_GOSSIP_BIND="+seeds[i], "AQUIFER_CLUSTER_JOIN="+strings.Join(seeds, ","))
		} else {
			n.program.Env = append(n.program.Env, "AQUIFER_CLUSTER_MEMBERS="+strings.Join(members, ","))
		}
	}
	return nodes
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
