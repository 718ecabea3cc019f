package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/cmd/internal/commandline"
)

// gateCmd measures a node in both durability modes and compares the figures with the performance goals.
type gateCmd struct {
	nodeOptions
	peerOptions
	cpuLimit
	Rounds int  `help:"Rounds; in each one every contender runs once." default:"5"`
	Jobs   int  `help:"Jobs that are measured per run." default:"40000"`
	Warmup int  `help:"Warm-up jobs before the measured ones." default:"2000"`
	Long   bool `help:"Also run ten times the jobs, and report the latency at 1,000 jobs/s."`
	Three  bool `help:"Also run clusters of three: nodes with and without copies, and the peer named jetstream."`
	JSON   bool `name:"json" help:"Print JSON instead of tables."`
}

// Help returns the command's detailed help.
func (gateCmd) Help() string {
	return `Runs the node in both durability modes, the relay and the peers in turn, then the node and the relay
with HTTP/2, and prints each ratio next to its goal. A peer has a goal if it is named jetstream, and then
also runs with --sync. With --three, it also gets --cluster and --routes.

The exit code is 1 if a job was lost, altered or duplicated. A missed goal does not affect it, because
the figures depend on the machine and its load.`
}

// Validate checks the flags.
func (c *gateCmd) Validate() error {
	if c.Rounds < 1 || c.Jobs < 1 || c.Warmup < 0 {
		return errors.New("--rounds and --jobs must be at least 1, --warmup not negative")
	}
	return nil
}

// Candidate names in the gate command.
const (
	nodeDefault   = "default"
	nodeFlush     = "flush"
	nodeLong      = "default x10" // runs longFactor times the jobs
	jetStreamName = "jetstream"
	// jetStreamSync is that peer with --sync, which acknowledges a job once it is on disk, as a node does by default.
	jetStreamSync = "jetstream sync"
)

// longFactor is large enough to reveal a cost per job that grows with the number of stored jobs.
const longFactor = 10

// gateReport is the result of the gate command.
type gateReport struct {
	Machine machine   `json:"machine"`
	Checks  []check   `json:"checks"`
	Closed  []summary `json:"closed_loop"`
	HTTP2   []summary `json:"closed_loop_http2"`
	Three   []summary `json:"three_machines"`     // only with --three
	Open    []summary `json:"at_1000_per_second"` // only with --long
}

// Run measures and reports.
func (c *gateCmd) Run(ctx context.Context, s commandline.Streams) error {
	return c.withRig(func(r rig) error { return c.compare(ctx, r.Dir, s) })
}

// compare keeps the certificate of the sinks in dir.
func (c *gateCmd) compare(ctx context.Context, dir string, s commandline.Streams) (err error) {
	rep := gateReport{Machine: thisMachine()}
	if !c.JSON {
		fmt.Fprintln(s.Out, rep.Machine)
	}
	plain := workload{C: 64, Conns: 64, Jobs: c.Jobs, Warmup: c.Warmup, Body: 256, Tenants: 64, Stall: 15 * time.Second}
	http2, err := plain.overTLS(dir, true)
	if err != nil {
		return err
	}
	env := c.env()
	env[trustedCertificates] = http2.certificate
	node, relay := nodeCandidate(nodeDefault, nodeSetup{durability: durabilityDefault, env: env}), relayCandidate(env)
	flushed := nodeCandidate(nodeFlush, nodeSetup{durability: durabilityFlush, env: env})
	all := []candidate{relay, node, flushed}
	if c.Long {
		all = append(all, candidate{name: nodeLong, start: node.start, jobs: longFactor * c.Jobs})
	}
	if all, err = c.withPeers(all, env); err != nil {
		return err
	}
	if path, found := c.Peer[jetStreamName]; found {
		path, _ = filepath.Abs(path) // withPeers has checked it
		all = append(all, candidate{name: jetStreamSync, start: func(ctx context.Context, r rig) (*dispatcher, error) {
			return r.startProgram(ctx, jetStreamName, path, env, "--sync")
		}})
	}
	if rep.Closed, err = c.series(ctx, all, plain, s); err != nil {
		return err
	}
	if rep.HTTP2, err = c.series(ctx, []candidate{relay, node}, http2, s); err != nil {
		return err
	}
	if c.Three {
		if rep.Three, err = c.series(ctx, c.clustersOfThree(env), plain, s); err != nil {
			return err
		}
	}
	if c.Long {
		plain.Rate, plain.Jobs = 1000, min(5000, c.Jobs)
		if rep.Open, err = c.series(ctx, []candidate{relay, node, flushed}, plain, s); err != nil {
			return err
		}
	}
	rep.Checks = checks(rep)
	if c.JSON {
		err = writeIndented(s.Out, rep)
	} else {
		err = writeTables(s.Out, checksTable("mode", rep.Checks))
	}
	return errors.Join(err, verdicts(slices.Concat(rep.Closed, rep.HTTP2, rep.Three, rep.Open)))
}

// series runs the rounds of one workload, and prints their tables unless the output is JSON.
func (c *gateCmd) series(ctx context.Context, candidates []candidate, w workload, s commandline.Streams) ([]summary, error) {
	fmt.Fprintln(s.Err, w)
	all, err := c.runRounds(ctx, candidates, w, c.Rounds, s.Err)
	if err != nil {
		return nil, err
	}
	list := summarize(all)
	if !c.JSON {
		fmt.Fprintf(s.Out, "\n%s\n", w)
		err = writeSummaries(s.Out, list)
	}
	return list, err
}
