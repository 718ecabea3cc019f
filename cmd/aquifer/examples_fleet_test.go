package main

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/aquifer-fleet/aquifer/internal/testkit/port"
)

// trialPrelude limits how long the page's loops wait, and stops the processes that the page has started.
const trialPrelude = `
trap 'kill $(cat *.pid) || true' EXIT
polls=0
sleep() { [ $((polls += 1)) -le 120 ] || exit 1; command sleep "$@"; }
`

// TestClusterExamples runs the sh blocks of docs/operate/cluster.md as one script. It starts three nodes, loses one with its
// disk, and replaces it.
func TestClusterExamples(t *testing.T) {
	if _, err := exec.LookPath("curl"); err != nil {
		t.Skip("the examples use curl, and curl is not installed")
	}
	t.Parallel()
	nodes := addressesWithGossipPorts(t, 3)
	r := &reader{t: t, url: "http://" + nodes[0], names: []alias{{"localhost:9000", freeAddresses(t, 1)[0]}}}
	for i, address := range nodes {
		r.names = append(r.names, alias{fmt.Sprintf("localhost:808%d", i+1), address})
	}
	var script strings.Builder
	for _, b := range blocksOf(readFile(t, "../../docs/operate/cluster.md")) {
		if b.language == "sh" {
			script.WriteString(b.text)
		}
	}
	out, err := r.shell(trialPrelude + script.String())
	if err != nil || !strings.Contains(out, "took over 3 jobs") || !strings.Contains(out, "0 faults") {
		t.Errorf("want a takeover of three jobs, and no fault at the end; got %v:\n%s", err, out)
	}
}

// addressesWithGossipPorts returns unused addresses for which the gossip ports that aquifer init derives are unused too.
func addressesWithGossipPorts(t *testing.T, n int) (list []string) {
	t.Helper()
	const gossipOffset = 8080 - 7946
	spare := map[uint16]bool{}
	for len(list) < n {
		address := freeAddresses(t, 1)[0]
		number := netip.MustParseAddrPort(address).Port()
		if spare[number-gossipOffset] {
			list = append(list, address)
		} else {
			spare[number] = true
		}
	}
	return list
}

// clustersByHand has the examples of clusters that are set up without aquifer init.
const clustersByHand = "testdata/clusters_by_hand.md"

// TestStaticClusterRestartsUnderLoad runs the examples of clustersByHand against the three nodes that it starts.
// The same nodes stand in for the cluster of compose.yaml; the only docker compose command supported is restart.
func TestStaticClusterRestartsUnderLoad(t *testing.T) {
	if _, err := exec.LookPath("curl"); err != nil {
		t.Skip("the examples are curl commands, and curl is not installed")
	}
	text := readFile(t, clustersByHand)
	f := newExampleFleet(t, text)
	r := &reader{
		t: t, world: newExampleWorld(t), names: f.names, orders: f.orders, env: []string{"FLEET=" + f.control.URL},
		url: f.nodes[0].url, ids: map[string]string{},
	}
	r.readAll(text)
}

// exampleFleet is three nodes with their target and webhook receiver.
type exampleFleet struct {
	t       *testing.T
	names   []alias
	envs    [][]string
	nodes   []*child
	control *httptest.Server // receives restart requests from the example scripts
	orders  chan func()
}

func newExampleFleet(t *testing.T, document string) *exampleFleet {
	t.Helper()
	f := &exampleFleet{t: t, orders: make(chan func())}
	for _, name := range []string{"target", "receiver", "localhost"} {
		sink := start(t, (*exec.Cmd).StderrPipe, nil, "sink", "--listen", "127.0.0.1:0", "--delay", "50ms")
		f.names = append(f.names, alias{name + ":9000", strings.TrimPrefix(sink.line("listening on "), "listening on ")})
	}
	pace := filepath.Join(t.TempDir(), "targets.yaml")
	const config = "defaults: {rps: 200, max_concurrent: 20}\nwebhooks: {rps: 200, max_concurrent: 20}\n"
	if err := os.WriteFile(pace, []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}
	for i, a := range freeAddresses(t, 3) {
		f.names = append(f.names, alias{fmt.Sprintf("localhost:808%d", i+1), a})
	}
	for _, env := range f.documentedEnvs(document) {
		env = append(env, "CONFIG_PATH="+pace)
		f.envs = append(f.envs, env)
		f.nodes = append(f.nodes, serve(t, env...))
	}
	f.control = httptest.NewServer(http.HandlerFunc(f.handleRestart))
	t.Cleanup(f.control.Close)
	return f
}

// startsNode is the suffix of an example line that starts a node.
const startsNode = " aquifer &\n"

// documentedEnvs returns the environment of each node in the first block that starts nodes, with local addresses substituted.
func (f *exampleFleet) documentedEnvs(document string) (envs [][]string) {
	f.t.Helper()
	here := (&reader{names: f.names}).here(document)
	var all []string
	for _, b := range blocksOf(here) {
		if len(envs) > 0 {
			break // later blocks start gossip nodes
		}
		for line := range strings.Lines(b.text) {
			if settings, ok := strings.CutPrefix(line, "export "); ok {
				all = append(all, strings.Fields(settings)...)
			} else if settings, ok := strings.CutSuffix(line, startsNode); ok {
				own := strings.Replace(settings, "DB_PATH=", "DB_PATH="+f.t.TempDir()+"/", 1)
				envs = append(envs, append(strings.Fields(own), all...))
			}
		}
	}
	if len(envs) != 3 {
		f.t.Fatalf("the document starts %d nodes, want 3", len(envs))
	}
	return envs
}

// handleRestart asks the test goroutine to restart a node and waits until it has.
func (f *exampleFleet) handleRestart(w http.ResponseWriter, r *http.Request) {
	var i int
	if _, err := fmt.Sscanf(r.URL.Path, "/restart/gossip-%d", &i); err != nil || i < 1 || i > len(f.nodes) {
		http.Error(w, "no such service", http.StatusNotFound)
		return
	}
	done := make(chan struct{})
	order := func() {
		defer close(done)
		f.nodes[i-1].signal(syscall.SIGTERM)
		if code := f.nodes[i-1].wait(); code != 0 {
			f.t.Errorf("node-%d exited with code %d", i, code)
		}
		f.nodes[i-1] = serve(f.t, f.envs[i-1]...)
	}
	select {
	case f.orders <- order:
		<-done
	case <-r.Context().Done(): // the test is over
	}
}

// freeAddresses returns unused addresses that stay reserved while a node restarts.
func freeAddresses(t *testing.T, n int) []string {
	t.Helper()
	list := make([]string, n)
	for i := range list {
		var err error
		if list[i], err = port.Take(); err != nil {
			t.Fatal(err)
		}
	}
	return list
}
