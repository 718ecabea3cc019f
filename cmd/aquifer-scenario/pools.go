package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"time"

	"github.com/aquifer-fleet/aquifer/cmd/internal/commandline"
	"github.com/aquifer-fleet/aquifer/internal/testkit/harness"
	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// poolsCmd sends jobs to simulated workers, through a pool of an embedded node or by plain round robin.
type poolsCmd struct {
	Scenario   string        `help:"How the workers behave: ${enum}." enum:"steady,weighted,flapping,backpressure,recovering,mixed,harsh" default:"mixed"`
	Mode       string        `help:"aquifer sends through a pool. regular is round robin with 4 retries and no pacing." enum:"aquifer,regular" default:"aquifer"`
	Workers    int           `help:"Number of workers." default:"10"`
	Jobs       int           `help:"Number of jobs." default:"500"`
	Duration   time.Duration `help:"Longest time that the scenario runs." default:"30s"`
	RPS        float64       `help:"Upper limit of the pool's rate." default:"50"`
	Pool       string        `help:"ID of the pool." default:"scenario-workers"`
	EnqueueRPS float64       `help:"Jobs that arrive per second; 0 submits them as fast as possible." default:"0"`
	Heartbeat  time.Duration `help:"Interval of the workers' heartbeats." default:"2s"`
	CSV        string        `help:"Also write a row for each second and worker to this file." type:"path"`
	Verbose    bool          `help:"Print the node's log."`
}

// Validate checks the flags.
func (c *poolsCmd) Validate() error {
	switch {
	case c.Workers < 1 || c.Jobs < 1 || !(c.RPS > 0) || c.Duration <= 0 || c.Heartbeat <= 0:
		return errors.New("--workers, --jobs, --rps, --duration and --heartbeat must be positive")
	case !(c.EnqueueRPS >= 0):
		return fmt.Errorf("--enqueue-rps must not be negative, got %v", c.EnqueueRPS)
	case !job.ValidPoolID(c.Pool):
		return fmt.Errorf("--pool must be %s, got %q", job.PoolIDRule, c.Pool)
	}
	return nil
}

// Run prints a line for each second and then a summary. Failed jobs are a result of the scenario, and not an error.
func (c *poolsCmd) Run(ctx context.Context, s commandline.Streams, log *slog.Logger) (err error) {
	csv := io.Discard
	if c.CSV != "" {
		file, createErr := os.Create(c.CSV)
		if createErr != nil {
			return fmt.Errorf("--csv: %w", createErr)
		}
		defer func() { err = errors.Join(err, file.Close()) }()
		csv = file
	}
	return harness.WithRig("", "aquifer-pools-", func(rig *harness.Rig) error {
		env := poolEnv{dir: filepath.Join(rig.Dir, "db"), deps: node.Deps{Dial: new(net.Dialer).DialContext}}
		env.listen = func(string) (net.Listener, error) { return listen("127.0.0.1:0") }
		if c.Verbose {
			env.deps.Logger = log
		}
		_, err := c.play(ctx, env, newPoolReport(s.Out, csv))
		return err
	})
}

// poolEnv is the network and the disk of a pool scenario. Tests replace both, to run in virtual time.
type poolEnv struct {
	listen func(worker string) (net.Listener, error)
	deps   node.Deps // Dial is required
	dir    string    // of the node's store
}
