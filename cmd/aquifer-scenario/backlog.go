package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/aquifer-fleet/aquifer/cmd/internal/commandline"
)

const (
	maxNodeMB = 400
	// maxCPUGrowth is how much more CPU time each job of a larger backlog may take.
	maxCPUGrowth = 1.2
)

// backlogCmd measures fleets with the settings of the Fly.io recipe and a large backlog.
type backlogCmd struct {
	Node   string   `help:"The aquifer binary under test." default:"./bin/aquifer" type:"path"`
	Old    string   `help:"A binary to measure beside it, which need not meet the goals." type:"path"`
	Script string   `help:"The recipe's script." default:"deploy/fly/deploy.sh" type:"path"`
	Jobs   []int    `help:"Sizes of the backlog, smallest first." default:"10000,100000"`
	Only   []string `help:"Run only these rows." enum:"roll,order-keys,far-valkey,stop,drain,region-loss,lone-restart,cost-plain,cost-recipe"`
	Keep   bool     `help:"Keep the nodes' logs and databases."`
}

// Validate checks the flags.
func (c *backlogCmd) Validate() error {
	if len(c.Jobs) == 0 || c.Jobs[0] < 1000 || !slices.IsSorted(c.Jobs) {
		return fmt.Errorf("--jobs %v: the sizes must be at least 1000, and ascending", c.Jobs)
	}
	return nil
}

// backlogRow is one event in a fleet. Valkey is in iad, 80 ms from ams.
type backlogRow struct {
	name          string
	ord, iad, ams int  // nodes; the backlog is in ams if that has any
	plain         bool // the default settings replace the recipe
	load          func(*backlogRun, context.Context) error
	event         func(*backlogRun, context.Context) error
}

func backlogRows() []backlogRow {
	type run = *backlogRun
	return []backlogRow{
		{name: "roll", iad: 2, load: run.loadDue, event: run.rollUnderBacklog},
		{name: "order-keys", iad: 2, load: run.loadOrderKeys, event: run.rollUnderOrderKeys},
		{name: "far-valkey", ams: 2, load: run.loadDelayed, event: run.callFarFromValkey},
		{name: "stop", ams: 2, load: run.loadFirstNode, event: run.stopFirstNode},
		{name: "drain", iad: 2, ams: 2, load: run.loadMixed, event: run.drainRegion},
		{name: "region-loss", ord: 2, iad: 2, ams: 2, load: run.loadMixed, event: run.loseRegion}, // a takeover needs a majority
		{name: "lone-restart", iad: 1, ams: 1, load: run.loadMixed, event: run.restartLoneNode},
		{name: "cost-plain", iad: 1, plain: true, load: run.liftRate, event: run.measureCost},
		{name: "cost-recipe", iad: 3, load: run.liftRate, event: run.measureCost},
	}
}

// Run prints the figures of each row, size and binary as soon as it has them.
func (c *backlogCmd) Run(ctx context.Context, s commandline.Streams) (failures error) {
	for _, row := range backlogRows() {
		if c.Only != nil && !slices.Contains(c.Only, row.name) {
			continue
		}
		if !c.playSizes(ctx, row, c.Node, s.Out) {
			failures = errors.Join(failures, fmt.Errorf("%s missed a goal", row.name))
		}
		if c.Old != "" {
			c.playSizes(ctx, row, c.Old, s.Out)
		}
	}
	return errors.Join(failures, ctx.Err())
}

// playSizes reports whether a binary has met a row's goals at all sizes.
func (c *backlogCmd) playSizes(ctx context.Context, row backlogRow, binary string, out io.Writer) bool {
	met := true
	var smallest *backlogRun
	for _, size := range c.Jobs {
		if ctx.Err() != nil {
			break
		}
		r := &backlogRun{backlogRow: row, script: c.Script, size: size}
		switch err := c.play(ctx, r, binary); {
		case err != nil:
			r.report(false, "%.400s", strings.ReplaceAll(err.Error(), "\n", "; "))
		case smallest == nil:
			smallest = r
		default:
			jobs, cpu := float64(size)/float64(smallest.size), r.eventCPU.Seconds()/smallest.eventCPU.Seconds()
			r.report(cpu <= maxCPUGrowth*jobs, "%.0f times the jobs took %.1f times the CPU time", jobs, cpu)
		}
		fmt.Fprintf(out, "%s, %d jobs, %s\n  %s\n", row.name, size, binary, strings.Join(r.figures, "\n  "))
		met = met && !r.missed
	}
	return met
}

func (c *backlogCmd) play(ctx context.Context, r *backlogRun, binary string) (err error) {
	dir, err := os.MkdirTemp("", "aquifer-backlog-")
	if err != nil {
		return err
	}
	if c.Keep {
		r.report(true, "files are in %s", dir)
	} else {
		defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	}
	stop, err := r.startTarget()
	if err != nil {
		return err
	}
	options := fleetOptions{node: binary, dir: dir, sharedClaims: true, sizes: map[endpoint]int{ord: r.ord, iad: r.iad, ams: r.ams}, deploy: r.deploy}
	err = withRegionalFleet(ctx, options, func(*regionalFleet) error { return r.run(ctx) })
	return errors.Join(err, stop())
}
