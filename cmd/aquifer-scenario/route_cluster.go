package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/cmd/internal/commandline"
	"github.com/aquifer-fleet/aquifer/internal/testkit/harness"
	"github.com/aquifer-fleet/aquifer/internal/testkit/port"
)

// routeClusterCmd runs the scenarios of a route in a cluster, side by side.
type routeClusterCmd struct {
	Node     string   `help:"The aquifer binary under test." default:"./bin/aquifer" type:"path"`
	Old      string   `help:"The binary of an earlier release, for the scenario upgrade." type:"existingfile"`
	Provider string   `help:"The membership provider. valkey also enables replication." default:"static" enum:"static,gossip,valkey"`
	Python   string   `help:"A Python with OpenAI's SDK." default:".tools/e2e-venv/bin/python" type:"path"`
	Driver   string   `help:"The program that makes the SDK's calls." default:"e2e/sdk/drivers/cluster.py" type:"path"`
	Only     []string `help:"Run only these scenarios." enum:"quota,auto,rolling,rolling-two,kill,kill-proxied,restart,restart-busy,upgrade"`
	Keep     bool     `help:"Keep the logs and databases."`
}

// Run prints each scenario's figures as it ends.
func (c *routeClusterCmd) Run(ctx context.Context, s commandline.Streams) error {
	root, err := os.MkdirTemp("", "aquifer-route-cluster-")
	if err != nil {
		return err
	}
	if c.Keep {
		fmt.Fprintln(s.Err, "files are in", root)
	} else {
		defer os.RemoveAll(root)
	}
	addr, err := port.Take()
	if err != nil {
		return err
	}
	// The SDK gets its own environment, because it reads proxies and credentials from there.
	sdk := &harness.Supervisor{
		Name: "sdk", Path: c.Python, Args: []string{c.Driver, addr}, Dir: root, Addr: addr, Env: map[string]string{"OPENAI_LOG": "info"},
	}
	if err := sdk.Start(ctx); err != nil {
		return err
	}
	defer sdk.Kill()
	var running sync.WaitGroup
	var mu sync.Mutex // guards the output and err
	for name, play := range map[string]clusterScenario{
		"quota": sharedQuota, "auto": sharedServer, "rolling": rollingStreams(3), "rolling-two": rollingStreams(2),
		"kill": killEach, "kill-proxied": killProxied,
		"restart": restartAlone(shortCall), "restart-busy": restartAlone(10 * time.Second), "upgrade": upgradeEach,
	} {
		if c.Only != nil && !slices.Contains(c.Only, name) {
			continue
		}
		running.Go(func() {
			figures, missed := play(ctx, clusterSetup{routeClusterCmd: *c, dir: filepath.Join(root, name), sdk: addr, nodes: 3})
			mu.Lock()
			defer mu.Unlock()
			fmt.Fprintf(s.Out, "\n### %s\n%s", name, figures)
			if missed != nil {
				fmt.Fprintln(s.Out, "FAILED:", missed)
				err = errScenariosFailed
			}
		})
	}
	running.Wait()
	return err
}

// clusterScenario returns its figures as lines of text, and the bounds that it has missed.
type clusterScenario func(context.Context, clusterSetup) (figures string, err error)

// clusterSetup holds the parameters of a clusterRun.
type clusterSetup struct {
	routeClusterCmd
	dir     string
	sdk     string // host:port of the driver
	nodes   int
	proxied bool // peers connect through TCP proxies, which stay open while a node is down
}

// run starts a model and the nodes, and calls play. route is the YAML of the route llm, with a verb for the model's URL.
func (s clusterSetup) run(ctx context.Context, route string, play func(*clusterRun) error) (err error) {
	base := setup{node: s.Node, dir: filepath.Join(s.dir, fmt.Sprint(s.nodes)), provider: s.Provider, size: s.nodes}
	if s.nodes == 1 {
		base.provider = standalone
	} else if s.Provider == "valkey" {
		base.replication = &replicationSetup{store: "pebble"}
	}
	w, err := newTestbed(base)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, w.close()) }()
	ln, err := listen("127.0.0.1:0")
	if err != nil {
		return err
	}
	r := &clusterRun{testbed: w, sdk: s.sdk, modelURL: "http://" + ln.Addr().String(), calls: make(map[string]*callRecord)}
	r.model.Generate = r.generate
	stop := serve(ln, r)
	defer func() { err = errors.Join(err, stop()) }()
	for _, m := range w.members {
		if !s.proxied {
			m.peers, m.gossip, m.proxies = m.Addr, m.bind, nil
		}
	}
	for _, m := range w.members {
		w.configure(m, "valkey://"+w.valkey.Addr)
		m.Env["MODEL_API_KEY"] = "backend-api-key"
		for _, name := range []string{"SHUTDOWN_TIMEOUT_SECONDS", "SHUTDOWN_QUIESCE_MS", "ATTEMPT_TIMEOUT_SECONDS", "TAKEOVER_SECONDS"} {
			delete(m.Env, "AQUIFER_"+name) // the defaults are under test
		}
	}
	if err := inOrder(r.writeRoute(route), w.valkey.start, startAll(w.members...), w.converged)(ctx); err != nil {
		return err
	}
	return play(r)
}

func (r *clusterRun) writeRoute(route string) step {
	return func(context.Context) (err error) {
		for _, m := range r.members {
			err = errors.Join(err, m.WriteConfig(rates+fmt.Sprintf("routes: {llm: {"+route+"}}\n", r.modelURL)))
		}
		return err
	}
}

// users returns counts[i] users that node i owns, so that an uneven placement by user is not left to chance.
func (r *clusterRun) users(ctx context.Context, counts ...int) (users []string, err error) {
	for i, n := range counts {
		b := r.newBatch(fmt.Sprint("user-", i), 0)
		err = errors.Join(err, b.ownedBy(r.members[i%r.size])(ctx))
		users = append(users, b.tenants[:n]...)
	}
	return users, err
}

// require returns an error unless ok.
func require(ok bool, format string, args ...any) error {
	if ok {
		return nil
	}
	return fmt.Errorf(format, args...)
}
