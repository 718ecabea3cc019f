package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	valkeygo "github.com/valkey-io/valkey-go"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/internal/testkit/harness"
)

// backlogRun is one backlogRow with one size and binary.
type backlogRun struct {
	backlogRow
	script string
	size   int

	fleet  *regionalFleet
	home   []*member          // the nodes that get the backlog
	owners map[string]*member // by user
	target string             // a URL
	models string             // the URL of the route
	ledger *harness.Ledger[backlogJob, event]
	lostAt time.Time // when the home nodes were killed, or zero

	figures  []string
	missed   bool
	eventCPU time.Duration // of the nodes and Valkey

	mu    sync.Mutex            // guards usage
	usage map[int]harness.Usage // the last reading of each node process, by its ID
}

// report adds a figure, and whether it meets its goal.
func (r *backlogRun) report(met bool, format string, args ...any) {
	if !met {
		r.missed, format = true, "MISSED: "+format
	}
	r.figures = append(r.figures, fmt.Sprintf(format, args...))
}

func (r *backlogRun) deploy(ctx context.Context, f *regionalFleet) error {
	if r.fleet, r.home = f, f.nodes[ams]; r.ams == 0 {
		r.home = f.nodes[iad]
	}
	f.valkeyAddrs[iad] = f.valkey.Addr // a proxy without a delay would only take CPU time
	err := errors.Join(
		r.writeLimits(min(float64(r.size)/2000, 10), 8), // the due jobs outlast the event
		f.becomeMachines(),
		f.runRecipe(ctx, r.script, "--config", r.configPath(), "--valkey", flyValkeyURL),
	)
	for _, m := range f.members() {
		if r.plain {
			maps.DeleteFunc(m.Env, func(name, _ string) bool { return name != "AQUIFER_LISTEN" && name != "DB_PATH" })
		}
		m.Env["CONFIG_PATH"], m.Env["AQUIFER_LOG"] = r.configPath(), "json"
		m.Env["AQUIFER_MAX_PENDING_PER_UPSTREAM"] = strconv.Itoa(r.size * 5 / 6) // two nodes have room for the backlog, and one has not
	}
	return err
}

func (r *backlogRun) configPath() string { return filepath.Join(r.fleet.dir, "backlog.yaml") }

// writeLimits sets each node's limits for the target.
func (r *backlogRun) writeLimits(rps float64, concurrent int) error {
	const format = "upstreams: {%q: {rps: %v, max_concurrent: %d, slow_start: false}}\nroutes: {llm: {url: %q}}\n"
	host := strings.TrimPrefix(r.target, "http://")
	err := os.WriteFile(r.configPath(), fmt.Appendf(nil, format, host, rps, concurrent, r.models), 0o600)
	for _, m := range r.running() {
		err = errors.Join(err, m.Signal(syscall.SIGHUP))
	}
	return err
}

func (r *backlogRun) liftRate(context.Context) error { return r.writeLimits(10_000, 64) }

func (r *backlogRun) running() []*member {
	return slices.DeleteFunc(r.fleet.members(), func(m *member) bool { return m.Process() == nil })
}

// run loads the backlog, plays the event, and checks every job. The regions are apart only during the event.
func (r *backlogRun) run(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	r.usage = make(map[int]harness.Usage)
	go func() {
		for range ctxtime.Rounds(ctx, 200*time.Millisecond) {
			r.resources()
		}
	}()
	r.fleet.net.heal(ctx)
	load := func(ctx context.Context) error { return r.load(r, ctx) }
	if err := inOrder(r.awaitCluster, r.findOwners, load, r.awaitCopies, r.fleet.heal)(ctx); err != nil {
		return fmt.Errorf("before the event: %w", err)
	}
	before := r.resources()
	err := r.event(r, ctx)
	used := r.resources()
	nodes, server := used.nodeCPU-before.nodeCPU, used.valkeyCPU-before.valkeyCPU
	r.eventCPU = nodes + server
	r.report(true, "CPU time of the event: %.1f s in the nodes, %.1f s in Valkey", nodes.Seconds(), server.Seconds())
	if err == nil {
		r.fleet.net.heal(ctx)
		err = inOrder(r.liftRate, r.awaitDueJobs, r.checkJobs)(ctx)
	}
	peak := r.resources().peakRSS >> 20
	r.report(peak < maxNodeMB, "the largest node had %d MB", peak)
	return err
}

// awaitCluster waits until the home nodes see each other.
func (r *backlogRun) awaitCluster(ctx context.Context) error {
	return await(ctx, startTimeout, func(ctx context.Context) error {
		for _, m := range r.home {
			if seen, err := m.sees(ctx); err != nil || !r.plain && len(seen) != len(r.home) {
				return errors.Join(err, fmt.Errorf("%s sees %v", m.id, seen))
			}
		}
		return nil
	})
}

// awaitCopies waits until each job of the home nodes has a copy in Valkey.
func (r *backlogRun) awaitCopies(ctx context.Context) error {
	return await(ctx, startTimeout, func(ctx context.Context) error {
		for _, m := range r.home {
			if state, err := m.replication(ctx); err != nil || state != nil && state.WithoutCopy > 0 {
				return errors.Join(err, fmt.Errorf("the replication of %s is %+v", m.id, state))
			}
		}
		return nil
	})
}

// fleetResources is what a fleet has used so far, including its nodes that have exited.
type fleetResources struct {
	nodeCPU, valkeyCPU time.Duration
	peakRSS            int64 // of a node
}

func (r *backlogRun) resources() (total fleetResources) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, m := range r.fleet.members() {
		if p := m.Process(); p != nil {
			if u, err := harness.UsageOf(p.ID()); err == nil && u.PeakRSS > 0 { // else it has just exited
				r.usage[p.ID()] = u
			}
		}
	}
	for _, u := range r.usage {
		total.nodeCPU, total.peakRSS = total.nodeCPU+u.CPU, max(total.peakRSS, u.PeakRSS)
	}
	server, _ := r.fleet.valkey.Usage() // fails only after the run
	total.valkeyCPU = server.CPU
	return total
}

// valkeyGrowth returns by how much a field of Valkey's INFO grows during a step.
func (r *backlogRun) valkeyGrowth(ctx context.Context, field string, during step) (int, error) {
	db, err := valkeygo.NewClient(valkeygo.ClientOption{
		InitAddress: []string{r.fleet.valkey.Addr}, Password: valkeyPassword, DisableCache: true, ForceSingleClient: true,
	})
	if err != nil {
		return 0, err
	}
	defer db.Close()
	read := func(into *int) step {
		return func(ctx context.Context) error {
			info, err := db.Do(ctx, db.B().Info().Build()).ToString()
			if _, value, _ := strings.Cut(info, "\n"+field+":"); err == nil {
				_, err = fmt.Sscan(value, into)
			}
			return err
		}
	}
	var first, last int
	err = inOrder(read(&first), during, read(&last))(ctx)
	return last - first, err
}

func timeStep(ctx context.Context, s step) (time.Duration, error) {
	begin := time.Now()
	err := s(ctx)
	return time.Since(begin).Round(time.Millisecond), err
}
