package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/internal/testkit/harness"
)

// result is the outcome of one run against one candidate.
type result struct {
	Contender     string    `json:"contender"`
	Round         int       `json:"round"`
	JobsPerSecond float64   `json:"jobs_per_second"`
	CPUSeconds    float64   `json:"cpu_seconds_per_1000_jobs"` // of the dispatcher
	HarnessMicros float64   `json:"harness_cpu_us_per_job"`    // of generator, target and receiver
	PeakRSS       int64     `json:"peak_rss_bytes"`            // of the dispatcher
	Goroutines    int       `json:"goroutines,omitempty"`      // of the dispatcher, when the work was done
	Accept        quantiles `json:"accept"`
	EndToEnd      quantiles `json:"end_to_end"`
	Tally         tally     `json:"tally"`
	Refusal       string    `json:"refusal,omitempty"` // why the first job was rejected

	latencies latencies
}

// measure starts a candidate in a new rig and runs the workload against it once.
func (o nodeOptions) measure(ctx context.Context, who candidate, w workload) (res result, err error) {
	w.Jobs = cmp.Or(who.jobs, w.Jobs)
	var r *run
	err = o.withRig(func(servers rig) (err error) {
		r, err = newRun(servers.Dir, w, w.Warmup+w.Jobs)
		if err != nil {
			return err
		}
		res, err = r.against(ctx, servers, who, w)
		return errors.Join(err, servers.Stop(stopTimeout), r.sinks.close())
	})
	if err != nil {
		return result{}, err
	}
	// The ledger is complete only after the sinks have closed.
	res.Tally = r.ledger.tally(nil)
	res.latencies = r.ledger.latencies(w.Warmup, w.Warmup+w.Jobs)
	res.JobsPerSecond = res.latencies.throughput()
	res.Accept, res.EndToEnd = quantilesOf(res.latencies.accept), quantilesOf(res.latencies.endToEnd)
	if r.rejection != nil {
		res.Refusal = r.rejection.Error()
	}
	return res, nil
}

func (r *run) against(ctx context.Context, servers rig, who candidate, w workload) (result, error) {
	d, err := who.start(ctx, servers)
	if err != nil {
		return result{}, err
	}
	r.template.host, r.otherHosts, r.template.orderKeys = d.Addr, d.otherHosts, who.orderKeys
	if err := r.closed(ctx, 0, w.Warmup); err != nil {
		return result{}, fmt.Errorf("warm-up: %w", err)
	}
	// Collect the harness's garbage now, so that it does not take CPU time from the measurement.
	runtime.GC()

	before, err := r.meter(d)
	if err != nil {
		return result{}, err
	}
	if w.Rate > 0 {
		err = r.open(ctx, w.Rate, w.Warmup, w.Warmup+w.Jobs)
	} else {
		err = r.closed(ctx, w.Warmup, w.Warmup+w.Jobs)
	}
	if err != nil {
		return result{}, err
	}
	after, err := r.meter(d)
	if err != nil {
		return result{}, err
	}
	res := result{Contender: who.name, PeakRSS: after.peak, Goroutines: d.goroutines(ctx)}
	jobs := float64(w.Jobs)
	res.CPUSeconds = (after.dispatcher - before.dispatcher).Seconds() * 1000 / jobs
	res.HarnessMicros = float64((after.harness - before.harness).Microseconds()) / jobs

	ctxtime.Sleep(ctx, linger)
	return res, ctx.Err()
}

// reading is the cumulative resource use of a run's processes.
type reading struct {
	dispatcher, harness time.Duration
	peak                int64
}

func (r *run) meter(d *dispatcher) (reading, error) {
	var sum reading
	for _, pid := range []int{os.Getpid(), r.sinks.ID()} {
		u, err := harness.UsageOf(pid)
		if err != nil {
			return reading{}, err
		}
		sum.harness += u.CPU
	}
	for ; d != nil; d = d.next {
		u, err := d.Usage()
		if err != nil {
			return reading{}, err
		}
		sum.dispatcher, sum.peak = sum.dispatcher+u.CPU, max(sum.peak, u.PeakRSS)
	}
	return sum, nil
}
