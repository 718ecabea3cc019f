package sites

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

// The two ways to put a model server behind a route. The first is that of aquifer proxy.
const (
	severalURLs = `urls: ["http://` + serviceAddress + `:80"]`
	oneURL      = `url: "http://` + serviceAddress + `:80", max_concurrent: auto`
)

// modelProxy returns a contender with one node or a cluster. It reads the route from a file, which also gives it its limits and timeout.
func modelProxy(route string, size int) contender {
	return func(t *testing.T, f *nodetest.Fleet, _ *site) (urls []string) {
		path := filepath.Join(t.TempDir(), "aquifer.yaml")
		if err := os.WriteFile(path, []byte(`routes: {proxy: {listen: ":8088", `+route+"}}"), 0o600); err != nil {
			t.Fatal(err)
		}
		cfg, _, err := node.FromEnv([]string{"CONFIG_PATH=" + path}, "node")
		if err != nil {
			t.Fatal(err)
		}
		var nodes []*nodetest.Node
		for i := range size {
			n := f.NewNode(fmt.Sprint("node-", i), func(c *node.Config) { c.Routes, c.Targets = cfg.Routes, cfg.Targets })
			nodes, urls = append(nodes, n), append(urls, n.URL()+":8088")
		}
		if size == 1 {
			nodes[0].Start()
		} else {
			startCluster(t, f, nodes)
		}
		return urls
	}
}

// TestBenchModels is make bench-models. Its options follow a "--". A harm does not fail it.
func TestBenchModels(t *testing.T) {
	if flag.NArg() == 0 {
		t.Skip("run make bench-models")
	}
	flags := flag.NewFlagSet("bench-models", flag.ContinueOnError)
	seeds, nodes := flags.String("seeds", "1-100", "a seed, or a range of seeds"), flags.Uint("nodes", 1, "the size of the cluster")
	verbose := flags.Bool("verbose", false, "print each workload and the figures of its groups")
	if err := flags.Parse(flag.Args()); err != nil {
		t.Fatal(err)
	}
	o, err := parseBenchOptions([]string{"-seeds", *seeds, "-nodes", fmt.Sprint(*nodes)})
	if err != nil {
		t.Fatal(err)
	}
	var harmed atomic.Int64
	t.Cleanup(func() { fmt.Fprintf(os.Stdout, "workloads %d harmed %d\n", o.last-o.first+1, harmed.Load()) })
	for seed := o.first; seed <= o.last; seed++ {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			t.Parallel()
			c := generateWorkload(seed).compare(t, seed, modelProxy(severalURLs, int(*nodes)))
			if *verbose {
				fmt.Fprintf(os.Stdout, "\nseed %d\n%s", seed, c.details())
			}
			if harms := c.harms(); len(harms) > 0 {
				harmed.Add(1)
				fmt.Fprintf(os.Stdout, "seed %d: %s (%s)\n", seed, strings.Join(harms, ", "), c.workload)
			}
		})
	}
}
