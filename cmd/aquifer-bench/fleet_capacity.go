package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
)

// fleetCost is the cost of one kind of request in one saturated cluster. The figures are for each request.
type fleetCost struct {
	Work  string `json:"work"`
	Nodes string `json:"nodes"`
	Build string `json:"build"`
	// CPU has the summed CPU time of the nodes in each round, in microseconds. Capacity is in lone nodes of the same build.
	CPU      []float64 `json:"cpu_us"`
	Capacity []float64 `json:"capacity"`
	// The other figures are means of all rounds.
	PeerRequests   float64 `json:"peer_requests"`
	ValkeyCPU      float64 `json:"valkey_cpu_us,omitempty"`
	ValkeyCommands float64 `json:"valkey_commands,omitempty"`
	ValkeySent     float64 `json:"valkey_sent_bytes,omitempty"`
}

// capacityRow is one kind of request in one cluster.
type capacityRow struct {
	fleetWork
	cluster *fleetCluster
	// lone is the row of a single node without Valkey, to which this row is compared.
	lone *capacityRow
	// idle is what the cluster uses without load. The rounds exclude that, because it would grow with the time that nodes wait for the core.
	idle   fleetUsage
	rounds []fleetUsage
}

// onOneCore calls f while this process and its new children share one core, and do not preempt each other. Each then finds a backlog of
// requests whenever it runs, as on a saturated machine.
func onOneCore(ctx context.Context, f func() error) error {
	pid := fmt.Sprint(os.Getpid())
	before, err := exec.CommandContext(ctx, "taskset", "--cpu-list", "--pid", pid).Output()
	if err != nil {
		return fmt.Errorf("taskset: %w", err)
	}
	cores := strings.TrimSpace(string(before[bytes.LastIndexByte(before, ' '):]))
	set := func(cores, policy string) error {
		return errors.Join(
			exec.CommandContext(ctx, "taskset", "--all-tasks", "--cpu-list", "--pid", cores, pid).Run(),
			exec.CommandContext(ctx, "chrt", "--all-tasks", policy, "--pid", "0", pid).Run())
	}
	if err := set(cores[strings.LastIndexAny(cores, ",-")+1:], "--batch"); err != nil {
		return fmt.Errorf("taskset and chrt: %w", err)
	}
	return errors.Join(f(), set(cores, "--other"))
}

// writesSettle is how long the nodes take for the writes that follow a job's webhook.
const writesSettle = 150 * time.Millisecond

// measureCapacity saturates one cluster at a time, and derives its capacity from the CPU time of its nodes.
func (r *fleetRig) measureCapacity(ctx context.Context, part string) (costs []fleetCost, _ error) {
	rows, err := r.startRows(ctx, part)
	if err != nil {
		return nil, err
	}
	if err := measureIdle(ctx, rows); err != nil {
		return nil, err
	}
	for _, row := range rows { // the heaps grow, and the peers learn where each user's jobs are
		if err := r.send(ctx, row.fleetWork, max(r.Requests, r.Users), row.cluster); err != nil {
			return nil, err
		}
	}
	ctxtime.Sleep(ctx, settleTime)
	err = alternate(r, rows, func(row *capacityRow) error {
		if err := r.measureRound(ctx, row); err != nil {
			return fmt.Errorf("%s, %d nodes: %w", row.name, len(row.cluster.nodes), err)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	for _, row := range rows {
		costs = append(costs, row.cost(r.Requests))
	}
	return costs, nil
}

// alternate measures each row once in each round.
func alternate[Row any](r *fleetRig, rows []Row, measure func(Row) error) error {
	order := slices.Clone(rows)
	for round := range r.Rounds {
		for _, row := range order {
			if err := measure(row); err != nil {
				return err
			}
		}
		slices.Reverse(order) // a drift in the machine's speed then affects all rows alike
		fmt.Fprintf(r.log, "round %d of %d is done; clients have repeated %d requests\n", round+1, r.Rounds, r.run.ledger.retried.Load())
	}
	return nil
}

// fleetShape is the size of a cluster and the kinds of request that it gets.
type fleetShape struct {
	size  int
	works []fleetWork
	apart bool // the nodes form no cluster
}

// shapesOf returns the clusters of a part of the command. The lone node comes first.
func shapesOf(part string) []fleetShape {
	jobs, firstJobs := fleetWork{name: "jobs"}, fleetWork{name: "jobs of new users", newUsers: true}
	owned := fleetWork{name: "jobs sent to their owner", toOwner: true}
	calls := fleetWork{name: "calls of a route with an owner", calls: true}
	separate := fleetWork{name: "jobs on separate nodes", toOwner: true}
	cluster := func(size int, works ...fleetWork) fleetShape { return fleetShape{size: size, works: works} }
	apart := func(size int, works ...fleetWork) fleetShape {
		return fleetShape{size: size, works: works, apart: true}
	}
	switch part {
	case "jobs":
		return []fleetShape{
			apart(1, jobs), cluster(3, jobs, owned), apart(3, separate), cluster(6, jobs, owned), apart(6, separate),
		}
	case "replicated":
		jobs.name, firstJobs.name = "jobs, with Valkey", "jobs of new users, with Valkey"
		return []fleetShape{apart(1, fleetWork{name: "jobs"}), cluster(3, jobs, firstJobs)}
	}
	return []fleetShape{
		apart(1, jobs, calls),
		cluster(3, jobs, owned, firstJobs, calls), apart(3, separate),
		cluster(6, jobs, owned, firstJobs), apart(6, separate),
	}
}

// startRows starts the clusters of each build.
func (r *fleetRig) startRows(ctx context.Context, part string) (rows []*capacityRow, _ error) {
	replicated := part == "replicated"
	type loneKey struct {
		build fleetBuild
		calls bool
	}
	lone := make(map[loneKey]*capacityRow)
	for _, s := range shapesOf(part) {
		for _, b := range r.builds() {
			c := &fleetCluster{build: b, provider: "gossip", replicated: replicated && s.size > 1, saturated: true, alone: s.apart}
			if err := r.startCluster(ctx, c, s.size); err != nil {
				return nil, err
			}
			for _, w := range s.works {
				row := &capacityRow{fleetWork: w, cluster: c}
				if s.size == 1 {
					lone[loneKey{b, w.calls}] = row
				}
				row.lone, rows = lone[loneKey{b, w.calls}], append(rows, row)
			}
		}
	}
	return rows, nil
}

func measureIdle(ctx context.Context, rows []*capacityRow) error {
	for range 2 {
		ctxtime.Sleep(ctx, settleTime)
		for _, row := range rows {
			now, err := row.cluster.usage(ctx)
			if err != nil {
				return err
			}
			row.idle = now.minus(row.idle)
		}
	}
	return nil
}

// measureRound adds a round to a row. It first reopens the connections that have been idle.
func (r *fleetRig) measureRound(ctx context.Context, row *capacityRow) error {
	c := row.cluster
	run := func(count int) (fleetUsage, error) {
		if err := r.send(ctx, row.fleetWork, count, c); err != nil {
			return fleetUsage{}, err
		}
		ctxtime.Sleep(ctx, writesSettle)
		return c.usage(ctx)
	}
	before, err := run(r.Requests * len(c.nodes) / 10)
	if err != nil {
		return err
	}
	after, err := run(r.Requests)
	if err != nil {
		return err
	}
	row.rounds = append(row.rounds, after.minus(before).without(row.idle))
	return nil
}

// cost returns the row's figures, for rounds of n requests.
func (row *capacityRow) cost(n int) fleetCost {
	size := len(row.cluster.nodes)
	c := fleetCost{Work: row.name, Nodes: fmt.Sprint(size), Build: row.cluster.build.name}
	all := float64(n * len(row.rounds))
	for i, u := range row.rounds {
		lone, limiting := row.lone.rounds[i], u.cpu().Seconds()/float64(size)
		if row.calls { // the route's owner is the first node to run out of CPU time
			limiting = slices.Max(u.nodeCPU).Seconds()
		}
		c.CPU = append(c.CPU, float64(u.cpu().Microseconds())/float64(n))
		c.Capacity = append(c.Capacity, quotient(lone.cpu().Seconds(), limiting))
		// A lone node exchanges as many segments with clients and targets. The others are between nodes, two for each request.
		c.PeerRequests += (u.segments - lone.segments) / 2 / all
		c.ValkeyCPU += float64(u.valkeyCPU.Microseconds()) / all
		c.ValkeyCommands += u.valkeyCommands / all
		c.ValkeySent += u.valkeyBytes / all
	}
	return c
}
