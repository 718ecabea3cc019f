package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/aquifer-fleet/aquifer/cmd/internal/commandline"
)

// backlogCmd measures a node with a large backlog.
type backlogCmd struct {
	nodeOptions
	Durability durability    `help:"Durability mode of the node: default or flush." enum:"default,flush" default:"default"`
	Queued     int           `help:"Jobs to queue." default:"1000000"`
	Graceful   bool          `help:"Restart with SIGTERM instead of kill -9."`
	Rounds     int           `help:"Rounds of the accept rate; each measures the node with the backlog and an empty one." default:"5"`
	Probe      int           `help:"Jobs per measurement of the accept rate." default:"20000"`
	C          int           `short:"c" help:"Connections that submit." default:"64"`
	Body       int           `help:"Bytes of a job's body." default:"256"`
	Tenants    int           `help:"Number of tenants, used round-robin." default:"64"`
	Stall      time.Duration `help:"Abort the run after this long without progress." default:"30s"`
	JSON       bool          `name:"json" help:"Print JSON instead of a table."`
}

// Help returns the command's detailed help.
func (backlogCmd) Help() string {
	return `Fills a node with jobs for a target limited to one request every two seconds, stops the node, and
restarts it on the same data. Reports the time until it is ready, the time until its first request, and
its memory use. Then compares its accept rate with that of an empty node.

A sample of the queued jobs is submitted again. If the node treats one as new, that job was lost and the
exit code is 1.`
}

// Validate checks the flags.
func (c *backlogCmd) Validate() error {
	if c.Queued < 1 || c.Rounds < 1 || c.Probe < 1 || c.Body < 0 || c.Stall <= 0 {
		return errors.New("--queued, --rounds, --probe and --stall must be positive")
	}
	return c.workload().Validate()
}

func (c *backlogCmd) workload() workload {
	return workload{C: c.C, Conns: c.C, Jobs: c.Queued, Body: c.Body, Tenants: c.Tenants, Stall: c.Stall}
}

// backlogReport is the result of the backlog command. Times count from the start of the restarted process.
type backlogReport struct {
	Machine      machine    `json:"machine"`
	Durability   durability `json:"durability"`
	Queued       int        `json:"queued"`
	Refused      int        `json:"refused"`
	FillRate     float64    `json:"fill_jobs_per_second"`
	FilledRSS    int64      `json:"rss_before_restart_bytes"`
	DatabaseSize int64      `json:"database_bytes"`
	Ready        float64    `json:"ready_seconds"`
	FirstCall    float64    `json:"first_call_seconds"` // 0 if the target received no request
	ReadyRSS     int64      `json:"rss_when_ready_bytes"`
	PeakRSS      int64      `json:"peak_rss_bytes"` // of the restarted node, up to its first request
	EndRSS       int64      `json:"peak_rss_at_end_bytes"`
	AcceptFull   spread     `json:"accept_with_backlog_per_second"`
	AcceptEmpty  spread     `json:"accept_empty_per_second"`
	Ratio        spread     `json:"accept_ratio"` // AcceptFull divided by AcceptEmpty, per round
	FullLatency  quantiles  `json:"accept_with_backlog"`
	EmptyLatency quantiles  `json:"accept_empty"`
	Checked      int        `json:"checked"`
	Lost         int        `json:"lost"` // of those checked
}

// Run measures and reports.
func (c *backlogCmd) Run(ctx context.Context, s commandline.Streams) error {
	b := &backlog{backlogCmd: c, log: s.Err, report: backlogReport{Machine: thisMachine(), Durability: c.Durability, Queued: c.Queued}}
	err := b.withSinks(c.Queued+2*c.Rounds*c.Probe, func() error { return b.measure(ctx) })
	if err != nil {
		return err
	}
	if c.JSON {
		err = writeIndented(s.Out, b.report)
	} else {
		err = b.report.write(s.Out)
	}
	if err == nil && b.report.Lost > 0 {
		err = fmt.Errorf("%w: %d of %d queued jobs are missing after the restart", errBroken, b.report.Lost, b.report.Checked)
	}
	return err
}
