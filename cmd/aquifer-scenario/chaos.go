package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/aquifer-fleet/aquifer/cmd/internal/commandline"
)

// durabilityFlush is the mode in which a job is acknowledged before it is synced to disk.
const durabilityFlush = "flush"

// chaosCmd runs fault scenarios against a cluster under load.
type chaosCmd struct {
	Node       string            `help:"The aquifer binary under test." default:"./bin/aquifer" type:"path"`
	Only       []string          `help:"Scenarios to run; all if empty." placeholder:"NAME,..."`
	Provider   []string          `help:"Cluster membership providers to test." default:"static,gossip,valkey" enum:"static,gossip,valkey"`
	Durability string            `help:"Durability mode: with flush, an acknowledged job survives a process crash; with sync, it is on disk." default:"sync" enum:"flush,sync"`
	Short      bool              `help:"Skip scenarios that resemble others."`
	Seconds    int               `help:"Minimum seconds of load in each scenario." default:"20"`
	Rate       float64           `help:"Jobs a second." default:"40"`
	Users      int               `help:"Tenants." default:"60"`
	SharedRPS  int               `help:"Rate limit that the nodes share for the target; no second may exceed it by more than one request per node. 0 sets no limit." name:"shared-rps"`
	Parallel   int               `help:"Number of scenarios to run concurrently." default:"3"`
	Env        map[string]string `help:"Extra environment for the nodes, as NAME=VALUE." mapsep:"none"`
	Dir        string            `help:"Directory for the temporary databases (default: the system's temporary directory)." type:"path"`
	Keep       bool              `help:"Keep the files of scenarios that failed, and print their location."`
	List       bool              `help:"List the scenarios and run none."`
}

// Validate checks the flags.
func (c *chaosCmd) Validate() error {
	if c.Seconds < 0 || c.SharedRPS < 0 || c.Rate <= 0 || c.Users < 1 || c.Parallel < 1 {
		return errors.New("--seconds and --shared-rps must not be negative; --rate, --users and --parallel must be positive")
	}
	return checkNames(c.Only, scenarios())
}

func listScenarios(to io.Writer, all []scenario) {
	for _, s := range all {
		fmt.Fprintf(to, "%-18s %s\n", s.name, s.about)
	}
}

// checkNames checks the value of --only.
func checkNames(names []string, all []scenario) error {
	for _, name := range names {
		if !slices.ContainsFunc(all, func(s scenario) bool { return s.name == name }) {
			return fmt.Errorf("--only %s: there is no such scenario; --list shows all", name)
		}
	}
	return nil
}

// errScenariosFailed reports that at least one scenario failed.
var errScenariosFailed = errors.New("some scenarios failed")

// Run runs the scenarios. It prints a line of JSON on standard output as each one ends, and a summary table on standard error at the
// end.
func (c *chaosCmd) Run(ctx context.Context, s commandline.Streams) error {
	if c.List {
		listScenarios(s.Out, scenarios())
		return nil
	}
	return c.runRounds(ctx, c.rounds(), s)
}

// runRounds runs the rounds in a temporary directory and reports their outcomes.
func (c *chaosCmd) runRounds(ctx context.Context, rounds []round, s commandline.Streams) (err error) {
	if _, err := os.Stat(c.Node); err != nil {
		return fmt.Errorf("no node to test (build it, or name one with --node): %w", err)
	}
	root, err := os.MkdirTemp(c.Dir, "aquifer-scenario-")
	if err != nil {
		return fmt.Errorf("temporary directory: %w", err)
	}
	defer func() {
		if err == nil || !c.Keep {
			err = errors.Join(err, os.RemoveAll(root))
		}
	}()
	list, err := c.runAll(ctx, root, rounds, s)
	if err != nil {
		return err
	}
	if err := writeTable(s.Err, list); err != nil {
		return err
	}
	if slices.ContainsFunc(list, func(o outcome) bool { return !o.Passed }) {
		if c.Keep {
			fmt.Fprintln(s.Err, "files are in", root)
		}
		return errScenariosFailed
	}
	return nil
}

// round is one scenario with one provider.
type round struct {
	scenario
	provider    string
	replication *replicationSetup // nil in the scenarios without replication
	// ownFleet plays the round, if it needs other servers than those of a testbed.
	ownFleet func(ctx context.Context, dir string) (account, error)
}

func (c *chaosCmd) rounds() []round {
	var list []round
	for _, s := range scenarios() {
		if len(c.Only) > 0 && !slices.Contains(c.Only, s.name) || c.Short && !s.short {
			continue
		}
		if s.ownVolume && len(c.Only) == 0 && os.Geteuid() != 0 {
			continue
		}
		for _, p := range c.Provider {
			r := round{scenario: s, provider: p}
			if s.replicated {
				r.replication = &replicationSetup{store: "pebble"}
			}
			if s.with == nil || slices.Contains(s.with, p) {
				list = append(list, r)
			}
		}
	}
	return list
}

// runAll runs every round, up to --parallel at a time, except for those that must run alone.
func (c *chaosCmd) runAll(ctx context.Context, root string, rounds []round, s commandline.Streams) ([]outcome, error) {
	list := make([]outcome, len(rounds))
	var (
		machine sync.RWMutex
		writing sync.Mutex
		lines   = json.NewEncoder(s.Out)
	)
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(c.Parallel)
	for i, r := range rounds {
		lock := machine.RLocker()
		if r.alone {
			lock = &machine
		}
		lock.Lock() // outside the goroutine, so that the rounds start in order
		group.Go(func() error {
			defer lock.Unlock()
			o := c.runRound(ctx, filepath.Join(root, r.name+"-"+r.provider), r)
			if ctx.Err() != nil {
				return ctx.Err()
			}
			writing.Lock()
			defer writing.Unlock()
			list[i] = o
			return lines.Encode(o)
		})
	}
	return list, group.Wait()
}

// runRound runs one round in a new testbed and returns its outcome.
func (c *chaosCmd) runRound(ctx context.Context, dir string, r round) outcome {
	begin := time.Now()
	o := outcome{Scenario: r.name, Provider: r.provider, Durability: c.Durability}
	if r.replication != nil {
		o.Plan = r.about
	}
	a, noticed, err := c.inTestbed(ctx, dir, r)
	o.account, o.Seconds = a, time.Since(begin).Seconds()
	o = conclude(r.scenario, o, noticed, err)
	if o.Passed || !c.Keep {
		_ = os.RemoveAll(dir) // on failure, it is removed with the run's root directory
	}
	return o
}

func (c *chaosCmd) inTestbed(ctx context.Context, dir string, r round) (a account, noticed time.Duration, err error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return a, 0, fmt.Errorf("directory of %s: %w", r.name, err)
	}
	if r.ownFleet != nil {
		a, err = r.ownFleet(ctx, dir)
		return a, 0, err
	}
	w, err := newTestbed(setup{
		node: c.Node, dir: dir, provider: r.provider, durability: c.Durability,
		size: cmp.Or(r.nodes, initialNodes), env: c.Env, times: defaultTimes(), sharedRPS: c.SharedRPS, replication: r.replication,
	})
	if err != nil {
		return a, 0, err
	}
	defer func() { err = errors.Join(err, w.close()) }()
	w.load.rate, w.load.users = c.Rate, c.Users
	if r.mixed {
		w.ledger.replication, w.load.mix = true, &jobMix{rand: rand.New(rand.NewPCG(0, 0))}
	}
	if r.ownVolume {
		if err := w.members[1].mountVolume(ctx); err != nil {
			return a, 0, err
		}
		defer func() { err = errors.Join(err, w.members[1].unmountVolume(ctx)) }()
	}
	if r.script != nil {
		a, err = w.runScript(ctx, r.script(w))
		return a, 0, err
	}
	if err := w.start(ctx, initialNodes); err != nil {
		return a, 0, err
	}
	a, err = w.play(ctx, r.scenario, time.Duration(c.Seconds)*time.Second)
	return a, w.noticed, err
}
