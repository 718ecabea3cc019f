package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"
)

// backlog is the state of one run of the backlog command.
type backlog struct {
	*backlogCmd
	run     *run
	servers rig
	next    int // the next job's number
	report  backlogReport
	log     io.Writer
}

// withSinks prepares a rig and a run for the given number of jobs, calls use, and cleans up.
func (b *backlog) withSinks(jobs int, use func() error) error {
	return b.withRig(func(servers rig) (err error) {
		b.servers = servers
		b.run, err = newRun(servers.Dir, b.workload(), jobs)
		if err != nil {
			return err
		}
		return errors.Join(use(), b.run.sinks.close())
	})
}

func (b *backlog) measure(ctx context.Context) error {
	d, err := b.startNode(ctx, "full")
	if err != nil {
		return err
	}
	if err := b.fill(ctx, d); err != nil {
		return err
	}
	if err := b.restart(ctx, d); err != nil {
		return err
	}
	if err := b.check(ctx, d); err != nil {
		return err
	}
	if err := b.compare(ctx, d); err != nil {
		return err
	}
	u, err := d.Usage()
	b.report.EndRSS = u.PeakRSS
	return err
}

func (b *backlog) startNode(ctx context.Context, name string) (*dispatcher, error) {
	return b.servers.startNode(ctx, name, nodeSetup{durability: b.Durability, targets: rates(b.run.sinks.target)})
}

// submit submits n more jobs to d.
func (b *backlog) submit(ctx context.Context, d *dispatcher, n int) (latencies, error) {
	from := b.next
	b.next += n
	b.run.template.host = d.Addr
	if err := b.run.acceptOnly(ctx, from, b.next); err != nil {
		return latencies{}, err
	}
	return b.run.ledger.latencies(from, b.next), nil
}

func (b *backlog) fill(ctx context.Context, d *dispatcher) error {
	fmt.Fprintf(b.log, "queueing %d jobs\n", b.Queued)
	got, err := b.submit(ctx, d, b.Queued)
	if err != nil {
		return fmt.Errorf("queue jobs: %w", err)
	}
	b.report.FillRate = got.acceptRate()
	b.report.Refused = b.Queued - got.accepted
	u, err := d.Usage()
	if err != nil {
		return err
	}
	b.report.FilledRSS = u.RSS
	b.report.DatabaseSize, err = sizeOf(d.data)
	return err
}

// restart stops the node, starts it on its backlog and waits for its first request to the target.
func (b *backlog) restart(ctx context.Context, d *dispatcher) error {
	if !b.Graceful {
		d.Kill()
	} else if err := d.Stop(stopTimeout); err != nil {
		return err
	}
	fmt.Fprintln(b.log, "restarting")
	started := b.run.clk.now()
	since := func(at int64) time.Duration { return time.Duration(at - started) }
	if err := d.Start(ctx); err != nil {
		return err
	}
	ready := since(b.run.clk.now())
	u, err := d.Usage()
	if err != nil {
		return err
	}
	b.report.Ready, b.report.ReadyRSS = ready.Seconds(), u.RSS
	// A missing request is not an error here. The report shows it.
	err = d.Process().Await(ctx, b.Stall-ready, func(context.Context) bool { return b.run.ledger.lastCall.Load() > started })
	if err == nil {
		b.report.FirstCall = since(b.run.ledger.lastCall.Load()).Seconds()
	}
	u, err = d.Usage()
	b.report.PeakRSS = u.PeakRSS
	return errors.Join(err, ctx.Err())
}

// check submits a sample of the queued jobs again. A node that still has a job responds with 200.
func (b *backlog) check(ctx context.Context, d *dispatcher) error {
	const sample = 1000
	c := &conn{addr: d.Addr}
	defer c.close()
	var request, json []byte
	for i := range min(sample, b.Queued) {
		seq := i * b.Queued / min(sample, b.Queued)
		if len(b.run.ledger.History(seq).Acks) == 0 {
			continue
		}
		request, json = b.run.template.append(request[:0], json, seq)
		got, err := c.exchange(ctx, request)
		if err != nil {
			return fmt.Errorf("submit job %d again: %w", seq, err)
		}
		b.report.Checked++
		if got.status() != http.StatusOK {
			b.report.Lost++
		}
	}
	return nil
}
