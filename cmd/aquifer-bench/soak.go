package main

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/aquifer-fleet/aquifer/cmd/internal/commandline"
	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/internal/testkit/harness"
)

// soakCmd runs a node for a long time, with restarts, and checks that its resource use does not grow.
type soakCmd struct {
	nodeOptions
	Durability durability    `help:"Durability mode of the node: default or flush." enum:"default,flush" default:"default"`
	Duration   time.Duration `help:"Length of the test." default:"10m"`
	Fraction   float64       `help:"Load as a fraction of the maximum throughput, which is measured first." default:"0.5"`
	Rate       float64       `help:"Jobs per second, instead of --fraction."`
	Restarts   int           `help:"Restarts, kill -9 and SIGTERM in turn, all in the first half." default:"8"`
	Retention  time.Duration `help:"How long the node keeps finished jobs." default:"30s"`
	Sample     time.Duration `help:"Time between two samples; a sixtieth of the duration, at most 2s, if 0."`
	CSV        string        `name:"csv" help:"Write the samples to this file." type:"path"`
	C          int           `short:"c" help:"Jobs in the system at a time when the maximum is measured." default:"64"`
	Conns      int           `help:"Connections that submit." default:"64"`
	Body       int           `help:"Bytes of a job's body." default:"256"`
	Tenants    int           `help:"Number of tenants, used round-robin." default:"64"`
	JSON       bool          `name:"json" help:"Print JSON instead of tables."`
}

// Help returns the command's detailed help.
func (soakCmd) Help() string {
	return `Submits jobs at a steady rate while the node is restarted repeatedly. Each submission is retried with
the same key until it is acknowledged. All restarts happen in the first half, so that the node then
runs long enough to reveal a leak.

RSS, goroutines, open files and database size must stay flat after the last restart, once the node has
had time to remove expired jobs. The exit code is 1 if they grow, or if a job was lost or duplicated.
Duplicates that a kill -9 explains are counted separately and are not failures.`
}

// sweep is how long after the retention period a node may take to remove expired jobs.
const sweep = time.Minute

// Validate checks the flags.
func (c *soakCmd) Validate() error {
	if c.Duration <= 0 || c.Sample < 0 || c.Retention < time.Second || c.Restarts < 0 {
		return errors.New("--duration must be positive, --retention at least 1s, --sample and --restarts not negative")
	}
	if c.Rate < 0 || (c.Rate == 0 && (c.Fraction <= 0 || c.Fraction > 1)) {
		return errors.New("--rate must not be negative, --fraction must be above 0 and at most 1")
	}
	return c.workload(1).Validate()
}

func (c *soakCmd) workload(jobs int) workload {
	return workload{C: c.C, Conns: c.Conns, Jobs: jobs, Body: c.Body, Tenants: c.Tenants, Stall: time.Minute}
}

// restartTimes returns the offsets of the restarts from the start of the load.
func (c *soakCmd) restartTimes() []time.Duration {
	var list []time.Duration
	for i := range c.Restarts {
		list = append(list, c.Duration/2*time.Duration(i+1)/time.Duration(c.Restarts))
	}
	return list
}

// judgedFrom returns the start of the evaluated period. The node gets time to settle after the last restart, but at least the last
// quarter of the test is evaluated.
func (c *soakCmd) judgedFrom() time.Duration {
	return c.Duration/2 + min(c.Retention+sweep, c.Duration/4)
}

// sampleInterval returns the time between two samples.
func (c *soakCmd) sampleInterval() time.Duration {
	if c.Sample > 0 {
		return c.Sample
	}
	return min(2*time.Second, max(c.Duration/60, time.Millisecond))
}

// Run measures and reports.
func (c *soakCmd) Run(ctx context.Context, s commandline.Streams) error {
	rate, err := c.rate(ctx)
	if err != nil {
		return err
	}
	fmt.Fprintf(s.Err, "%.0f jobs/s for %s, %d restarts\n", rate, c.Duration, c.Restarts)
	var rep soakReport
	err = c.withRig(func(servers rig) (err error) {
		rep, err = c.soak(ctx, servers, rate)
		return err
	})
	if err != nil {
		return err
	}
	if err := c.write(s.Out, rep); err != nil {
		return err
	}
	return errors.Join(rep.Tally.verdict("the node"), flatness(rep.Trends))
}

// rate returns --rate if it is set. Otherwise it measures the node's maximum throughput and returns --fraction of that.
func (c *soakCmd) rate(ctx context.Context) (float64, error) {
	if c.Rate > 0 {
		return c.Rate, nil
	}
	w := c.workload(20_000)
	w.Warmup = 2000
	best, err := c.measure(ctx, nodeCandidate("maximum", nodeSetup{durability: c.Durability}), w)
	if err != nil {
		return 0, fmt.Errorf("measure the maximum: %w", err)
	}
	return c.Fraction * best.JobsPerSecond, nil
}

func (c *soakCmd) soak(ctx context.Context, servers rig, rate float64) (soakReport, error) {
	w := c.workload(max(1, int(rate*c.Duration.Seconds())))
	w.Rate = rate
	n, err := servers.startNode(ctx, nodeName, nodeSetup{durability: c.Durability, env: map[string]string{
		"AQUIFER_COMPLETED_TTL_SECONDS": strconv.Itoa(int(c.Retention.Seconds())),
		"AQUIFER_FAILED_TTL_SECONDS":    strconv.Itoa(int(c.Retention.Seconds())),
	}})
	if err != nil {
		return soakReport{}, err
	}
	r, err := newRun(servers.Dir, w, w.Jobs)
	if err != nil {
		return soakReport{}, err
	}
	r.template.host, r.retryDelay = n.Addr, 100*time.Millisecond
	k := &soakedNode{dispatcher: n, clk: r.clk}
	k.start.Store(1)
	samples, err := c.drive(ctx, r, k, w)
	err = errors.Join(err, n.Stop(stopTimeout), r.sinks.close())
	if err != nil {
		return soakReport{}, err
	}
	return soakReport{
		Machine: thisMachine(), Durability: c.Durability, Rate: rate, Starts: int(k.start.Load()), Kills: len(k.crashes),
		JudgedFrom: c.judgedFrom().Seconds(), Trends: trends(samples, c.judgedFrom()), Samples: samples,
		EndToEnd: quantilesOf(r.ledger.latencies(0, w.Jobs).endToEnd), Tally: r.ledger.tally(k.crashes),
	}, nil
}

// drive runs the load, the restarts and the sampling concurrently until the last job is delivered.
func (c *soakCmd) drive(ctx context.Context, r *run, k *soakedNode, w workload) ([]sample, error) {
	// The timeout only matters if the node has lost jobs or is down.
	ctx, cancel := context.WithTimeout(ctx, c.Duration+3*w.Stall)
	defer cancel()
	begin := r.clk.now()
	group, ctx := errgroup.WithContext(ctx)
	done := make(chan struct{})
	group.Go(func() error {
		defer close(done)
		return r.open(ctx, w.Rate, 0, w.Jobs)
	})
	group.Go(func() error { return k.restarts(ctx, begin, c.restartTimes()) })
	var samples []sample
	group.Go(func() (err error) {
		samples, err = c.sample(ctx, r, k, begin, done)
		return err
	})
	err := group.Wait()
	ctxtime.Sleep(ctx, linger)
	return samples, err
}

func (c *soakCmd) sample(ctx context.Context, r *run, k *soakedNode, begin int64, done <-chan struct{}) ([]sample, error) {
	var samples []sample
	tick := time.NewTicker(c.sampleInterval())
	defer tick.Stop()
	for {
		select {
		case <-done:
			return samples, nil
		case <-ctx.Done():
			return samples, ctx.Err()
		case <-tick.C:
		}
		s, ok, err := k.takeSample(ctx)
		if err != nil {
			return samples, err
		}
		if ok {
			s.At, s.Delivered = time.Duration(r.clk.now()-begin), int64(r.ledger.Count(harness.Delivered))
			samples = append(samples, s)
		}
	}
}
