package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/aquifer-fleet/aquifer/cmd/internal/commandline"
)

// routeRegionsCmd runs the scenarios of a route that has other regions among its backends.
type routeRegionsCmd struct {
	Node   string   `help:"The aquifer binary under test." default:"./bin/aquifer" type:"path"`
	Old    string   `help:"The binary of an earlier release, for the scenario older." type:"existingfile"`
	Python string   `help:"A Python with OpenAI's SDK." default:".tools/e2e-venv/bin/python" type:"path"`
	Driver string   `help:"The program that makes the calls." default:"e2e/sdk/drivers/regions.py" type:"path"`
	Only   []string `help:"Run only these scenarios." enum:"fail,cut,older,hot,overload"`
	Keep   bool     `help:"Keep the nodes' logs and databases."`
}

// routeScenario is one workload, which runs on a new fleet with the regions entry and on another without it.
type routeScenario struct {
	name, title string
	rates       map[endpoint]float64 // calls a second that enter each region
	// Calls start for length, and have grace to finish.
	length, grace time.Duration
	// faults runs while the calls do. It may be nil.
	faults func(context.Context, *routeRun) error
	// older lists the nodes that run the earlier release.
	older []string
	// judge describes a run, and returns what it has missed. alone is the run without the entry.
	judge func(w io.Writer, with, alone *routeRun) error
}

// Run prints the results as Markdown on standard output.
func (c *routeRegionsCmd) Run(ctx context.Context, s commandline.Streams) (err error) {
	root, err := os.MkdirTemp("", "aquifer-route-regions-")
	if err != nil {
		return err
	}
	if c.Keep {
		fmt.Fprintln(s.Err, "files are in", root)
	} else {
		defer func() { err = errors.Join(err, os.RemoveAll(root)) }()
	}
	var missed []error
	for _, scenario := range routeScenarios() {
		if c.Only != nil && !slices.Contains(c.Only, scenario.name) {
			continue
		}
		if scenario.older != nil && c.Old == "" {
			fmt.Fprintf(s.Err, "skipping the scenario %s, which needs --old\n", scenario.name)
			continue
		}
		with, alone := &routeRun{routeScenario: scenario, entry: true}, &routeRun{routeScenario: scenario}
		for _, run := range []*routeRun{with, alone} {
			if err := c.play(ctx, run, filepath.Join(root, scenario.name, strconv.FormatBool(run.entry))); err != nil {
				return fmt.Errorf("%s: %w", scenario.name, err)
			}
		}
		writeRouteRuns(s.Out, with, alone)
		if err := errors.Join(scenario.judge(s.Out, with, alone), with.checkExecutions(), alone.checkExecutions()); err != nil {
			missed = append(missed, fmt.Errorf("%s: %w", scenario.name, err))
		}
	}
	return errors.Join(missed...)
}

// routeRun is one run of a scenario.
type routeRun struct {
	routeScenario
	entry    bool // the route has the regions entry
	fleet    *regionalFleet
	backends map[endpoint]*modelBackend
	started  time.Time
	calls    []sdkCall
}

// play starts the backends and a fleet, and makes the calls.
func (c *routeRegionsCmd) play(ctx context.Context, run *routeRun, dir string) error {
	run.backends = make(map[endpoint]*modelBackend)
	defer func() {
		for _, b := range run.backends {
			b.close()
		}
	}()
	for _, region := range allRegions() {
		b, err := startModelBackend()
		if err != nil {
			return err
		}
		run.backends[region] = b
	}
	options := fleetOptions{node: c.Node, dir: dir, binaries: make(map[string]string), routes: run.routes}
	for _, id := range run.older {
		options.binaries[id] = c.Old
	}
	return withRegionalFleet(ctx, options, func(f *regionalFleet) error {
		run.fleet = f
		run.plan()
		return c.drive(ctx, run)
	})
}

// routes returns a node's routes in YAML.
func (r *routeRun) routes(nodeID string) string {
	url := r.backends[regionOf(nodeID)].url
	backends := fmt.Sprintf("{url: %q, max_concurrent: %d}", url, backendSlots)
	if r.entry {
		backends += ", {regions: all, spill_after: 2s}"
	}
	return "routes: {llm: {backends: [" + backends + "]}}\n"
}

// usersPerRegion is enough for the users to spread evenly over a region's nodes.
const usersPerRegion = 200

// plan spaces each region's calls evenly, and sends them to its nodes in turn.
func (r *routeRun) plan() {
	for _, region := range slices.Sorted(maps.Keys(r.rates)) {
		for i := range int(r.rates[region] * r.length.Seconds()) {
			r.calls = append(r.calls, sdkCall{
				URL: "http://" + r.fleet.nodes[region][i%nodesPerRegion].Addr + "/via/llm/v1", Start: float64(i) / r.rates[region],
				User: fmt.Sprint(region, "-user-", i%usersPerRegion), Prompt: fmt.Sprint(region, "-call-", i), entered: region,
			})
		}
	}
}
