package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/aquifer-fleet/aquifer/cmd/commandline"
)

// fleetCmd measures how the cost of a request, and of doing nothing, depends on the size of a cluster.
type fleetCmd struct {
	nodeOptions
	Only     []string      `help:"Parts to run: ${enum}." enum:"cost,replicated,gossip,valkey" default:"cost,replicated,gossip,valkey"`
	Requests int           `help:"Jobs or calls that each cluster gets in a round." default:"2000"`
	Rounds   int           `help:"Rounds of each workload." default:"3"`
	C        int           `short:"c" help:"Jobs or calls in flight, in all clusters together." default:"256"`
	Users    int           `help:"Number of users, used round-robin." default:"288"`
	Nodes    int           `help:"Size of the large cluster." default:"50"`
	Idle     time.Duration `help:"How long the idle large cluster is measured." default:"10s"`
	JSON     bool          `name:"json" help:"Print JSON instead of tables."`
}

// Help returns the command's detailed help.
func (fleetCmd) Help() string {
	return `cost and replicated run clusters of 1, 3 and 9 nodes at the same time, with clients that alternate
between them, and report the summed CPU time of each job and call. Three separate clusters of 3 nodes
show what nine processes cost on this machine without a larger cluster.

gossip and valkey each start one large cluster with that membership. They report its idle cost, how
soon all nodes notice a join and a kill, and the requests between nodes that a client's request causes.

The exit code is 1 if a request failed, or if a job was lost or ran twice.`
}

// Validate checks the flags.
func (c *fleetCmd) Validate() error {
	if min(c.Requests, c.Rounds, c.C, c.Users) < 1 || c.Nodes < 2 || c.Idle <= 0 {
		return errors.New("--requests, --rounds, --c and --users must be at least 1, --nodes at least 2, and --idle positive")
	}
	return nil
}

// fleetReport is the result of the fleet command.
type fleetReport struct {
	Machine machine        `json:"machine"`
	Costs   []fleetCost    `json:"costs,omitempty"`
	Large   []largeCluster `json:"large_clusters,omitempty"`
}

// Run measures and reports. If a part fails, the report has the figures up to the failure.
func (c *fleetCmd) Run(ctx context.Context, s commandline.Streams) (err error) {
	report := fleetReport{Machine: thisMachine()}
	for _, part := range c.Only {
		err = c.withFleetRig(ctx, s.Err, func(ctx context.Context, r *fleetRig) error { return r.measure(ctx, part, &report) })
		if err != nil {
			err = fmt.Errorf("%s: %w", part, err)
			break
		}
	}
	if c.JSON {
		return errors.Join(err, writeIndented(s.Out, report))
	}
	return errors.Join(err, report.write(s.Out))
}

// fleetRig holds the clusters of one part of the command, and the targets that they share.
type fleetRig struct {
	*fleetCmd
	servers rig
	log     io.Writer
	run     *run
	routeTo string // host:port of the route's target
	// watchdog ends the measurement if the clients make no progress.
	watchdog *time.Timer
	// nextUser is the number of the first user who has had no job.
	nextUser int
}

const (
	fleetJobBytes  = 256
	fleetCallBytes = 1000
	// fleetPatience limits each wait for a cluster.
	fleetPatience = 2 * time.Minute
)

// withFleetRig calls use with a rig that has no nodes yet. It then checks that every job has run once.
func (c *fleetCmd) withFleetRig(ctx context.Context, log io.Writer, use func(context.Context, *fleetRig) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil) // closes the clients' connections
	watchdog := time.AfterFunc(fleetPatience, func() { cancel(fmt.Errorf("no request has ended for %v", fleetPatience)) })
	watchdog.Stop()
	return c.withRig(func(servers rig) error {
		target, err := servers.startSelf(ctx, "route-target", nil, fmt.Sprint("--body=", fleetCallBytes), "--tokens=100")
		if err != nil {
			return err
		}
		r := &fleetRig{fleetCmd: c, servers: servers, log: log, routeTo: target.Addr, watchdog: watchdog, nextUser: c.Users}
		r.run, err = newRun(servers.Dir, workload{C: c.C, Body: fleetJobBytes, Tenants: 1, Stall: fleetPatience}, 0)
		if err != nil {
			return err
		}
		err = use(ctx, r)
		if err := errors.Join(context.Cause(ctx), err, r.run.sinks.close()); err != nil {
			return err
		}
		t := r.run.ledger.tally(nil)
		if t != (tally{Jobs: t.Jobs, Accepted: t.Jobs, Retried: t.Retried}) {
			return fmt.Errorf("%w: %+v", errBroken, t)
		}
		return nil
	})
}

// measure runs one part of the command, and adds its figures to the report.
func (r *fleetRig) measure(ctx context.Context, part string, report *fleetReport) error {
	if part == "gossip" || part == "valkey" {
		large, err := r.measureLarge(ctx, part)
		report.Large = append(report.Large, large)
		return err
	}
	costs, err := r.measureCosts(ctx, part == "replicated")
	report.Costs = append(report.Costs, costs...)
	return err
}
