package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/cmd/internal/commandline"
)

// fleetCmd measures how much work a cluster does, and what it costs while idle.
type fleetCmd struct {
	nodeOptions
	streamOptions
	Old      string        `help:"An older aquifer binary to measure too, except in a large cluster." type:"existingfile"`
	Only     []string      `help:"Parts to run: ${enum}." enum:"cost,jobs,replicated,single,overload,streams,gossip,valkey" default:"cost,replicated"`
	Requests int           `help:"Jobs or calls that each cluster gets in a round." default:"2000"`
	Rounds   int           `help:"Rounds of each workload." default:"3"`
	C        int           `short:"c" help:"Jobs in flight, over a quarter as many connections. A saturated cluster gets them for each node." default:"256"`
	Users    int           `help:"Number of users, used round-robin." default:"288"`
	Nodes    int           `help:"Size of the large cluster." default:"50"`
	Idle     time.Duration `help:"How long the idle large cluster is measured." default:"10s"`
	JSON     bool          `name:"json" help:"Print JSON instead of tables."`
}

// Help returns the command's detailed help.
func (fleetCmd) Help() string {
	return `cost saturates clusters of 1, 3 and 6 nodes in turn, and derives their capacity in lone nodes from
the CPU time of a job or a call. jobs measures only its rows for returning users' jobs, sent to any
node and to their owner. replicated measures 3 nodes with replication and shared idempotency. All
processes share one core, for which these parts need util-linux.

single times one client's submissions, without Valkey, with a near one and with one 80 ms away.
overload offers 6 nodes twice their capacity, and reports how much of it they still finish.

streams derives the capacity of 3 and 6 nodes for streamed model calls from the CPU time of the busiest
node. It also kills a route's owner, and counts the streams that break at the other nodes.

gossip and valkey each start one large cluster with that membership. They report its idle cost, how
soon all nodes notice a join and a kill, and the requests between nodes that a client's request causes.

The exit code is 1 if a request failed, a job was lost or ran twice, a stream broke or tokens were miscounted.`
}

// Validate checks the flags.
func (c *fleetCmd) Validate() error {
	if min(c.Requests, c.Rounds, c.C, c.Users) < 1 || c.Nodes < 2 || c.Idle <= 0 {
		return errors.New("--requests, --rounds, --c and --users must be at least 1, --nodes at least 2, and --idle positive")
	}
	if slices.ContainsFunc(c.Sizes, func(size int) bool { return size < 2 }) || c.ProfileFor < time.Second {
		return errors.New("--sizes must be at least 2, and --profile-for at least 1s")
	}
	return nil
}

// fleetBuild is a binary under test.
type fleetBuild struct{ name, path string }

func (c *fleetCmd) builds() []fleetBuild {
	if c.Old == "" {
		return []fleetBuild{{nodeName, c.Node}}
	}
	return []fleetBuild{{nodeName, c.Node}, {contenderOld, c.Old}}
}

// fleetReport is the result of the fleet command.
type fleetReport struct {
	Machine  machine             `json:"machine"`
	Costs    []fleetCost         `json:"costs,omitempty"`
	Single   []singleClient      `json:"single_client,omitempty"`
	Overload []overloadedCluster `json:"overload,omitempty"`
	Streams  []streamCost        `json:"streams,omitempty"`
	Kills    []ownerKill         `json:"owner_kills,omitempty"`
	Large    []largeCluster      `json:"large_clusters,omitempty"`
}

// Run measures and reports. If a part fails, the report still has the figures of the others.
func (c *fleetCmd) Run(ctx context.Context, s commandline.Streams) (err error) {
	report := fleetReport{Machine: thisMachine()}
	for _, part := range c.Only {
		measure := func() error {
			return c.withFleetRig(ctx, s.Err, func(ctx context.Context, r *fleetRig) error { return r.measure(ctx, part, &report) })
		}
		var failure error
		if slices.Contains([]string{"cost", "jobs", "replicated", "overload", "streams"}, part) {
			failure = onOneCore(ctx, measure)
		} else {
			failure = measure()
		}
		if failure != nil && ctx.Err() == nil {
			err = errors.Join(err, fmt.Errorf("%s: %w", part, failure))
		}
	}
	err = errors.Join(err, ctx.Err())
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
	routes  map[string][]string // the URLs of each route's backends
	// watchdog ends the measurement if the clients make no progress.
	watchdog *time.Timer
	// nextUser is the number of the first user who has had no job.
	nextUser int
	// dials counts the connections that the clients have opened.
	dials atomic.Int64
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
		r := &fleetRig{fleetCmd: c, servers: servers, log: log, watchdog: watchdog, nextUser: c.Users}
		r.routes = map[string][]string{"openai": {"http://" + target.Addr}}
		r.run, err = newRun(servers.Dir, workload{C: 6 * c.C, Body: fleetJobBytes, Tenants: 1, Stall: fleetPatience}, 0)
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
	switch part {
	case "gossip", "valkey":
		large, err := r.measureLarge(ctx, part)
		report.Large = append(report.Large, large)
		return err
	case "single":
		single, err := r.measureSingle(ctx)
		report.Single = append(report.Single, single...)
		return err
	case "streams":
		return r.measureStreams(ctx, report)
	case "overload":
		for _, b := range r.builds() {
			o, err := r.measureOverload(ctx, b)
			if err != nil {
				return err
			}
			report.Overload = append(report.Overload, o)
		}
		return nil
	}
	costs, err := r.measureCapacity(ctx, part)
	report.Costs = append(report.Costs, costs...)
	return err
}
