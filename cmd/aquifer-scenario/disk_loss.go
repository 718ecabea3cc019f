package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/aquifer-fleet/aquifer/cmd/internal/commandline"
	"github.com/aquifer-fleet/aquifer/internal/testkit/harness"
)

// diskLossCmd deletes the disk of one node with a backlog, and measures how the jobs return from their copies.
type diskLossCmd struct {
	Node  string `help:"The aquifer binary under test." default:"./bin/aquifer" type:"path"`
	Jobs  []int  `help:"Sizes of the backlog, smallest first." default:"10000,100000"`
	Store string `help:"The node's store." default:"pebble" enum:"pebble,sqlite"`
	Dir   string `help:"Directory for the temporary databases (default: the system's temporary directory)." type:"path"`
}

// Validate checks the flags.
func (c *diskLossCmd) Validate() error {
	if len(c.Jobs) == 0 || c.Jobs[0] < 1 || !slices.IsSorted(c.Jobs) {
		return fmt.Errorf("--jobs %v: the sizes must be positive and ascending", c.Jobs)
	}
	return nil
}

// refill is the cost of one node's start on an empty disk, until it has all its jobs again.
type refill struct {
	Jobs      int     `json:"jobs"`
	Returned  int     `json:"returned"`
	Seconds   float64 `json:"seconds"`
	CPU       float64 `json:"cpu_seconds"`
	PeakMB    float64 `json:"peak_rss_mb"`
	ValkeyCPU float64 `json:"valkey_cpu_seconds"`
	ValkeyMB  float64 `json:"valkey_peak_rss_mb"`
}

// check returns an error if a job is missing, or costs more than twice the CPU time or the memory of a job in the smaller backlog.
// It does not compare the seconds, which depend on the machine's load.
func (r refill) check(smaller refill) error {
	limit := 2 * float64(r.Jobs) / float64(smaller.Jobs)
	switch {
	case r.Returned != r.Jobs:
		return fmt.Errorf("only %d of %d jobs returned", r.Returned, r.Jobs)
	case r.CPU+r.ValkeyCPU > limit*(smaller.CPU+smaller.ValkeyCPU) || r.PeakMB > limit*smaller.PeakMB:
		return fmt.Errorf("the cost grows faster than the backlog from %d to %d jobs", smaller.Jobs, r.Jobs)
	}
	return nil
}

// Run prints a line of JSON for each size.
func (c *diskLossCmd) Run(ctx context.Context, s commandline.Streams) error {
	var list []refill
	for _, jobs := range c.Jobs {
		var r refill
		err := harness.WithRig(c.Dir, "aquifer-scenario-", func(rig *harness.Rig) (err error) {
			r, err = c.measure(ctx, rig.Dir, jobs)
			return err
		})
		if err != nil {
			return err
		}
		list = append(list, r)
		if err := errors.Join(json.NewEncoder(s.Out).Encode(r), r.check(list[0])); err != nil {
			return err
		}
	}
	return nil
}

func (c *diskLossCmd) measure(ctx context.Context, dir string, jobs int) (r refill, err error) {
	w, err := newTestbed(setup{node: c.Node, dir: dir, provider: standalone, size: 1, replication: &replicationSetup{store: c.Store}})
	if err != nil {
		return r, err
	}
	defer func() { err = errors.Join(err, w.close()) }()
	m := w.members[0]
	m.Env["AQUIFER_MAX_PENDING_PER_UPSTREAM"] = "0"
	// The proxies would add to the time, and the low rate keeps the jobs queued.
	m.Env["AQUIFER_VALKEY_URL"], w.balancer.all[0].url = "valkey://"+w.valkey.Addr, "http://"+m.Addr
	if err := m.WriteConfig("defaults:\n  rps: 0.01\n"); err != nil {
		return r, err
	}
	if err := w.start(ctx, 1); err != nil {
		return r, err
	}
	var clients errgroup.Group
	clients.SetLimit(64)
	for n := range jobs {
		key, user := fmt.Sprint("job-", n, demandSuffix), "user-"+strconv.Itoa(n%100)
		w.ledger.send(key, user, time.Now(), time.Now())
		clients.Go(func() error { w.load.submitUntilAcked(ctx, key, user); return ctx.Err() })
	}
	if err := clients.Wait(); err != nil {
		return r, err
	}
	return w.refill(ctx, m)
}

// refill wipes the node, starts it, and measures it until it has adopted its copies.
func (w *testbed) refill(ctx context.Context, m *member) (refill, error) {
	m.kill()
	before, err := w.valkey.Usage()
	if err = errors.Join(err, m.destroy()); err != nil {
		return refill{}, err
	}
	begin := time.Now()
	if err := m.start(ctx); err != nil {
		return refill{}, err
	}
	if err := await(ctx, 10*time.Minute, w.replicated); err != nil {
		return refill{}, err
	}
	r := refill{Jobs: w.ledger.Len(), Seconds: time.Since(begin).Round(time.Millisecond).Seconds()}
	node, errN := m.Usage()
	server, errV := w.valkey.Usage()
	r.CPU, r.PeakMB = node.CPU.Seconds(), float64(node.PeakRSS>>20)
	r.ValkeyCPU, r.ValkeyMB = (server.CPU - before.CPU).Seconds(), float64(server.PeakRSS>>20)
	listed, err := m.jobIDs(ctx)
	for _, e := range w.ledger.snapshot() {
		if listed[e.Job] {
			r.Returned++
		}
	}
	return r, errors.Join(errN, errV, err)
}
