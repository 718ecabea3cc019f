package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/cmd/commandline"
)

// gateCmd measures a node in both durability modes and compares the figures with the performance goals.
type gateCmd struct {
	nodeOptions
	cpuLimit
	Rounds int  `help:"Rounds; in each one the relay and both modes run once." default:"5"`
	Jobs   int  `help:"Jobs that are measured per run." default:"40000"`
	Warmup int  `help:"Warm-up jobs before the measured ones." default:"2000"`
	Long   bool `help:"Also compare 300,000 jobs with 40,000."`
	JSON   bool `name:"json" help:"Print JSON instead of tables."`
}

// Help returns the command's detailed help.
func (gateCmd) Help() string {
	return `Runs the relay and the node in both durability modes in turn, then all three at 1,000 jobs/s, and prints
each figure next to its goal. The exit code is 1 only if a job was lost, altered or duplicated,
because the figures depend on the machine and its load.`
}

// Validate checks the flags.
func (c *gateCmd) Validate() error {
	if c.Rounds < 1 || c.Jobs < 1 || c.Warmup < 0 {
		return errors.New("--rounds and --jobs must be at least 1, --warmup not negative")
	}
	return nil
}

// Candidate names in the gate command, one for each durability mode.
const (
	nodeDefault = "default"
	nodeSync    = "sync"
)

// longJobs is enough jobs to reveal a per-job cost that grows with the number of stored jobs.
const longJobs = 300_000

// gateReport is the result of the gate command.
type gateReport struct {
	Machine machine   `json:"machine"`
	Checks  []check   `json:"checks"`
	Closed  []summary `json:"closed_loop"`
	Open    []summary `json:"at_1000_per_second"`
}

// Run measures and reports.
func (c *gateCmd) Run(ctx context.Context, s commandline.Streams) (err error) {
	root, err := os.MkdirTemp(c.Dir, "aquifer-bench-")
	if err != nil {
		return fmt.Errorf("temporary directory: %w", err)
	}
	defer func() { err = errors.Join(err, os.RemoveAll(root)) }()
	rep := gateReport{Machine: thisMachine()}
	candidates := []candidate{
		c.candidate(nodeDefault, nodeSetup{durability: durabilityDefault, env: c.env()}),
		relayCandidate(c.env()),
		c.candidate(nodeSync, nodeSetup{durability: durabilitySync, env: c.env()}),
	}
	closed := workload{C: 64, Conns: 64, Jobs: c.Jobs, Warmup: c.Warmup, Body: 256, Tenants: 64, Stall: 15 * time.Second}
	long := candidates
	if c.Long {
		long = append(slices.Clip(candidates), candidates[0].with(longJobs), candidates[2].with(longJobs))
	}
	if rep.Closed, err = c.series(ctx, root, long, closed, s.Err); err != nil {
		return err
	}
	open := closed
	open.Rate, open.Jobs = 1000, min(5000, c.Jobs)
	if rep.Open, err = c.series(ctx, root, candidates, open, s.Err); err != nil {
		return err
	}
	rep.Checks = checks(rep)
	if err := c.write(s.Out, rep); err != nil {
		return err
	}
	return errors.Join(verdicts(rep.Closed), verdicts(rep.Open))
}

func (c *gateCmd) series(ctx context.Context, root string, candidates []candidate, w workload, progress io.Writer) ([]summary, error) {
	fmt.Fprintln(progress, w)
	all, err := runRounds(ctx, root, candidates, w, c.Rounds, progress)
	if err != nil {
		return nil, err
	}
	return summarize(all), nil
}

func (c *gateCmd) write(w io.Writer, rep gateReport) error {
	if c.JSON {
		return writeIndented(w, rep)
	}
	fmt.Fprintln(w, rep.Machine)
	for _, part := range []struct {
		title string
		list  []summary
	}{
		{"closed loop", rep.Closed}, {"at 1,000 jobs/s", rep.Open},
	} {
		fmt.Fprintf(w, "\n%s\n", part.title)
		if err := writeSummaries(w, part.list); err != nil {
			return err
		}
	}
	return writeTables(w, checksTable("mode", rep.Checks))
}

// checksTable lists checks. first is the heading of their Mode.
func checksTable(first string, list []check) table {
	t := table{head: []string{first, "figure", "must be", "is", ""}}
	for _, x := range list {
		t.add(x.Mode, x.Figure, x.limit(), fmt.Sprintf("%.3g", x.Got), x.verdict())
	}
	return t
}
