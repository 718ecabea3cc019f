package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"runtime/debug"
	"strconv"
	"time"

	"github.com/aquifer-fleet/aquifer/cmd/internal/commandline"
)

// replicationCmd runs seeded fault scenarios against a cluster with replication.
type replicationCmd struct {
	roundFlags
	Runs uint64   `help:"Run the seeds from 1 to this number." default:"10"`
	Seed []uint64 `help:"Run these seeds instead." placeholder:"N,..."`
	Rate float64  `help:"Jobs a second." default:"15"`
}

// roundFlags are the flags that the replication and maintenance commands share.
type roundFlags struct {
	Node     string            `help:"The aquifer binary under test." default:"./bin/aquifer" type:"path"`
	Parallel int               `help:"Number of concurrent runs." default:"4"`
	Env      map[string]string `help:"Extra environment for the nodes, as NAME=VALUE." mapsep:"none"`
	Dir      string            `help:"Directory for the temporary databases (default: the system's temporary directory)." type:"path"`
	Keep     bool              `help:"Keep the files of runs that failed, and print their location."`
}

// Validate checks the flags.
func (c *replicationCmd) Validate() error {
	if c.Runs < 1 || c.Rate <= 0 || c.Parallel < 1 {
		return errors.New("--runs, --rate and --parallel must be positive")
	}
	return nil
}

// Run runs the seeds, and reports them as the chaos command does.
func (c *replicationCmd) Run(ctx context.Context, s commandline.Streams) error {
	var rounds []round
	for _, seed := range c.Seed {
		rounds = append(rounds, seededRound(seed))
	}
	for seed := uint64(1); len(c.Seed) == 0 && seed <= c.Runs; seed++ {
		rounds = append(rounds, seededRound(seed))
	}
	return c.run(ctx, rounds, c.Rate, s)
}

// run runs the rounds with a load of the given rate.
func (c *roundFlags) run(ctx context.Context, rounds []round, rate float64, s commandline.Streams) error {
	// All connections pass through this process. On a busy machine, it needs more threads than cores to keep up with the nodes.
	runtime.GOMAXPROCS(max(runtime.GOMAXPROCS(0), 2*c.Parallel))
	debug.SetGCPercent(1000) // the proxies allocate a buffer for each read, and the heap is small
	chaos := chaosCmd{Node: c.Node, Durability: "sync", Rate: rate, Users: 60, Parallel: c.Parallel, Env: c.Env, Dir: c.Dir, Keep: c.Keep}
	return chaos.runRounds(ctx, rounds, s)
}

// takeoverAfter is the nodes' AQUIFER_TAKEOVER_SECONDS.
const takeoverAfter = 2 * time.Second

// replicationSetup holds the parameters of a testbed with replication.
type replicationSetup struct {
	seed    uint64
	store   string
	replica bool // Valkey has a replica, and the nodes wait for it
}

func (s *replicationSetup) settings() map[string]string {
	env := map[string]string{
		"AQUIFER_REPLICATION":      "valkey",
		"AQUIFER_REPLICATION_KEYS": "MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY=",
		"AQUIFER_TAKEOVER_SECONDS": strconv.Itoa(int(takeoverAfter.Seconds())),
		"AQUIFER_STORE_BACKEND":    s.store,
	}
	if s.replica {
		env["AQUIFER_REPLICATION_WAIT_REPLICAS"] = "1"
	}
	return env
}

// useReplication gives the testbed the load, the verdict and the shorter phases of the seeded runs.
func (w *testbed) useReplication() {
	w.ledger.replication = true
	w.load.mix = &jobMix{rand: rand.New(rand.NewPCG(w.replication.seed, 0)), demand: w.env["AQUIFER_REPLICATION"] != "off"}
	w.times = times{warmUp: 2 * time.Second, tail: time.Second, settle: 45 * time.Second, linger: time.Second}
}

// seededRound returns the run of a seed, which has two faults. Consecutive seeds cycle through the first faults, the providers and
// the stores. All else is random.
func seededRound(seed uint64) round {
	r, all := rand.New(rand.NewPCG(seed, 1)), replicationFaults()
	kinds := uint64(len(all))
	first, second := all[seed%kinds], all[r.Uint64N(kinds)]
	setup := &replicationSetup{
		seed: seed, store: []string{"pebble", "sqlite"}[(seed+seed/kinds)%2], replica: first.replica || second.replica,
	}
	run := func(ctx context.Context, w *testbed) error {
		for i, f := range []replicationFault{first, second} {
			if err := await(ctx, startTimeout, w.replicated); err != nil {
				return fmt.Errorf("before %s: %w", f.name, err)
			}
			in := injection{testbed: w, rand: r, final: i == 1}
			for _, n := range r.Perm(len(w.members)) {
				in.victims = append(in.victims, w.members[n])
			}
			if err := f.inject(in, ctx); err != nil {
				return fmt.Errorf("%s: %w", f.name, err)
			}
		}
		return nil
	}
	return round{
		scenario: scenario{
			name: fmt.Sprint("seed-", seed), about: fmt.Sprintf("%s: %s, %s", setup.store, first.name, second.name),
			run: run, maxAckWait: 45 * time.Second, // with shared idempotency, a dead node's claim blocks its key for 30 s
		},
		provider: []string{"static", "gossip", "valkey"}[seed%3], replication: setup,
	}
}

// replicated returns an error unless every running node has copied all its jobs and adopted all its copies.
func (w *testbed) replicated(ctx context.Context) error {
	for _, m := range w.up() {
		r, err := m.replication(ctx)
		if err != nil {
			return err
		}
		if r != nil && (r.State != "ok" || r.WithoutCopy > 0 || r.ToAdopt > 0) {
			return fmt.Errorf("the replication of %s is %+v", m.id, *r)
		}
	}
	return nil
}

// await polls check until it returns nil. It returns the last error after limit.
func await(ctx context.Context, limit time.Duration, check func(context.Context) error) error {
	for end := time.Now().Add(limit); ; {
		err := check(ctx)
		if err == nil || time.Now().After(end) || pause(ctx, 100*time.Millisecond) != nil {
			return err
		}
	}
}
