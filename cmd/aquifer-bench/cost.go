package main

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/aquifer-fleet/aquifer/cmd/internal/commandline"
)

// costCmd compares the CPU time that two builds of the node need for a job and for a chat call.
type costCmd struct {
	nodeOptions
	cpuLimit
	Old      string `required:"" help:"The aquifer binary with which --node is compared." type:"existingfile"`
	C        int    `name:"c" help:"Clients, each with one job or call in flight." default:"128"`
	Requests int    `help:"Jobs, and calls, that each build gets in a round, after a fifth as many to warm up." default:"12800"`
	Rounds   int    `help:"Rounds, each on new nodes." default:"3"`
	Pool     bool   `help:"Measure only calls of 100 KB from many conversations, to a route with two backends."`
	JSON     bool   `name:"json" help:"Print JSON instead of tables."`
}

// Help returns the command's detailed help.
func (costCmd) Help() string {
	return `Runs both builds at the same time. The clients send their requests to the two in turn, so a change in
the machine's speed affects both alike. The jobs are those of gate, and the calls those of route.
The exit code is 1 only if the measurement failed, a job was lost or duplicated, or a response was wrong.`
}

// Validate checks the flags.
func (c *costCmd) Validate() error {
	if c.C < 1 || c.Requests < 1 || c.Rounds < 1 {
		return errors.New("--c, --requests and --rounds must be at least 1")
	}
	return nil
}

type costReport struct {
	Machine machine     `json:"machine"`
	Jobs    costFigures `json:"jobs,omitzero"`
	Calls   costFigures `json:"calls"`
	Checks  []check     `json:"checks"`
}

// costFigures are the CPU times of one job or call, over all rounds.
type costFigures struct {
	Old   spread `json:"old_cpu_us"`
	New   spread `json:"new_cpu_us"`
	Ratio spread `json:"new_to_old"`
}

// costSample is the CPU time of one job or call in microseconds: the old build's, then the new one's.
type costSample [2]float64

const (
	costTolerance = 1.03 // just above the 2 % by which a build can differ from itself
	poolTolerance = 1.2  // a pool may hash the whole prompt to choose a backend
)

// Run measures and reports.
func (c *costCmd) Run(ctx context.Context, s commandline.Streams) (err error) {
	rep := costReport{Machine: thisMachine()}
	tolerance := poolTolerance
	if !c.Pool {
		if rep.Jobs, err = c.series(ctx, "jobs", c.measureJobs, s.Err); err != nil {
			return err
		}
		tolerance = costTolerance
		rep.Checks = []check{atMost("jobs", "CPU time to the old build's", rep.Jobs.Ratio.Median, tolerance)}
	}
	if rep.Calls, err = c.series(ctx, "calls", c.measureCalls, s.Err); err != nil {
		return err
	}
	rep.Checks = append(rep.Checks, atMost("calls", "CPU time to the old build's", rep.Calls.Ratio.Median, tolerance))
	if c.JSON {
		return writeIndented(s.Out, rep)
	}
	return rep.write(s.Out)
}

// series runs the rounds of one workload, each in an empty rig.
func (c *costCmd) series(ctx context.Context, name string, measure func(context.Context, rig) (costSample, error), progress io.Writer) (costFigures, error) {
	var olds, news, ratios []float64
	for round := range c.Rounds {
		var got costSample
		err := c.withRig(func(servers rig) (err error) {
			got, err = measure(ctx, servers)
			return err
		})
		if err == nil && min(got[0], got[1]) == 0 {
			err = fmt.Errorf("--requests %d is too few to measure: Linux counts CPU time in steps of 10 ms", c.Requests)
		}
		if err != nil {
			return costFigures{}, fmt.Errorf("round %d, %s: %w", round+1, name, err)
		}
		fmt.Fprintf(progress, "round %d, %s: old %.0f µs, new %.0f µs\n", round+1, name, got[0], got[1])
		olds, news, ratios = append(olds, got[0]), append(news, got[1]), append(ratios, got[1]/got[0])
	}
	return costFigures{Old: spreadOf(olds), New: spreadOf(news), Ratio: spreadOf(ratios)}, nil
}

func (r costReport) write(w io.Writer) error {
	t := table{head: []string{"workload", "old CPU µs", "new CPU µs", "new to old"}}
	add := func(name string, f costFigures) {
		t.add(name, fmt.Sprintf("%.0f", f.Old.Median), fmt.Sprintf("%.0f", f.New.Median), f.Ratio.withRange())
	}
	if r.Jobs != (costFigures{}) {
		add("jobs", r.Jobs)
	}
	add("calls", r.Calls)
	fmt.Fprintln(w, r.Machine)
	return writeTables(w, t, checksTable("workload", r.Checks))
}
