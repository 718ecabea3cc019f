package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/aquifer-fleet/aquifer/cmd/internal/commandline"
	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
)

// delayedCmd compares the memory of two nodes with different numbers of delayed jobs.
type delayedCmd struct {
	nodeOptions
	Jobs    int           `help:"Delayed jobs of the larger node. The smaller node gets a tenth." default:"1000000"`
	C       int           `short:"c" help:"Connections that submit." default:"64"`
	Body    int           `help:"Bytes of a job's body." default:"256"`
	Tenants int           `help:"Number of tenants, used round-robin." default:"1000000"`
	Rest    time.Duration `help:"Wait this long before reading a node's memory." default:"10s"`
	Stall   time.Duration `help:"Abort the run after this long without progress." default:"30s"`
	JSON    bool          `name:"json" help:"Print JSON instead of a table."`
}

// Help returns the command's detailed help.
func (delayedCmd) Help() string {
	return `Fills one node with jobs that are due in a day, and another node with a tenth as many. Reports each
node's memory after the fill and after a restart from kill -9, and the ratio between the nodes.

A sample of the jobs is submitted again after the restart. The exit code is 1 if a job was rejected,
lost or sent early.`
}

// Validate checks the flags.
func (c *delayedCmd) Validate() error {
	if c.Jobs < 10 || c.Rest < 0 {
		return errors.New("--jobs must be at least 10, and --rest must not be negative")
	}
	return c.backlog(c.Jobs).workload().Validate()
}

func (c *delayedCmd) backlog(jobs int) *backlogCmd {
	return &backlogCmd{nodeOptions: c.nodeOptions, Queued: jobs, C: c.C, Body: c.Body, Tenants: c.Tenants, Stall: c.Stall}
}

// delayedNode holds the measurements of one node.
type delayedNode struct {
	Jobs         int     `json:"jobs"`
	DatabaseSize int64   `json:"database_bytes"`
	FilledRSS    int64   `json:"rss_after_fill_bytes"`
	RestartedRSS int64   `json:"rss_after_restart_bytes"`
	Ready        float64 `json:"ready_seconds"`
}

// delayedReport is the result of the delayed command.
type delayedReport struct {
	Machine machine     `json:"machine"`
	Small   delayedNode `json:"small"`
	Large   delayedNode `json:"large"`
}

// Run measures and reports.
func (c *delayedCmd) Run(ctx context.Context, s commandline.Streams) (err error) {
	report := delayedReport{Machine: thisMachine()}
	if report.Small, err = c.measure(ctx, s.Err, c.Jobs/10); err != nil {
		return err
	}
	if report.Large, err = c.measure(ctx, s.Err, c.Jobs); err != nil {
		return err
	}
	if c.JSON {
		return writeIndented(s.Out, report)
	}
	return report.write(s.Out)
}

func (c *delayedCmd) measure(ctx context.Context, log io.Writer, jobs int) (got delayedNode, err error) {
	b := &backlog{backlogCmd: c.backlog(jobs), log: log}
	err = b.withSinks(jobs, func() (err error) {
		got, err = c.fillAndRestart(ctx, b)
		return err
	})
	return got, err
}

func (c *delayedCmd) fillAndRestart(ctx context.Context, b *backlog) (got delayedNode, err error) {
	b.run.template.delay = 24 * time.Hour
	d, err := b.startNode(ctx, "delayed")
	if err != nil {
		return got, err
	}
	got.FilledRSS, err = c.restingRSS(ctx, d, b.fill)
	if err != nil {
		return got, err
	}
	started := time.Now()
	if err := d.Start(ctx); err != nil {
		return got, err
	}
	got.Ready = time.Since(started).Seconds()
	got.RestartedRSS, err = c.restingRSS(ctx, d, b.check)
	got.Jobs, got.DatabaseSize = b.Queued, b.report.DatabaseSize
	if early := b.run.ledger.lastCall.Load() != 0; err == nil && (early || b.report.Refused+b.report.Lost > 0) {
		err = fmt.Errorf("%w: %d rejected, %d of %d checked jobs missing, sent early: %t",
			errBroken, b.report.Refused, b.report.Lost, b.report.Checked, early)
	}
	return got, err
}

// restingRSS calls use, waits for Rest, and kills the node. It returns the node's RSS before the kill.
func (c *delayedCmd) restingRSS(ctx context.Context, d *dispatcher, use func(context.Context, *dispatcher) error) (int64, error) {
	defer d.Kill()
	if err := use(ctx, d); err != nil {
		return 0, err
	}
	if !ctxtime.Sleep(ctx, c.Rest) {
		return 0, ctx.Err()
	}
	u, err := d.Usage()
	return u.RSS, err
}

func (r delayedReport) write(w io.Writer) error {
	fmt.Fprintf(w, "%s\n\n", r.Machine)
	t := table{head: []string{"figure", fmt.Sprint(r.Small.Jobs, " jobs"), fmt.Sprint(r.Large.Jobs, " jobs"), "ratio", "wanted"}}
	row := func(name string, small, large int64, wanted string) {
		t.add(name, megabytes(float64(small)), megabytes(float64(large)), fmt.Sprintf("%.2f", float64(large)/float64(small)), wanted)
	}
	row("RSS after the fill, MB", r.Small.FilledRSS, r.Large.FilledRSS, "1.20")
	row("RSS after a restart, MB", r.Small.RestartedRSS, r.Large.RestartedRSS, "1.20")
	row("database, MB", r.Small.DatabaseSize, r.Large.DatabaseSize, "")
	t.add("ready after, s", fmt.Sprintf("%.2f", r.Small.Ready), fmt.Sprintf("%.2f", r.Large.Ready), "", "")
	return t.write(w)
}
