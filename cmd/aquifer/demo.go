package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/aquifer-fleet/aquifer/cmd/aquifer/internal/loopback"
)

// demoCommand runs a node, a target and a webhook receiver in one process and shows their progress.
type demoCommand struct {
	Console bool `help:"Keep the demo running with simulated traffic, and print the address of its web console."`
}

func (c demoCommand) Run(p *process) error {
	run := standardDemo().run
	if c.Console {
		run = runConsoleDemo
	}
	return p.inTempDir("aquifer-demo-", func(ctx context.Context, dir string) error { return run(ctx, dir, p.stdout) })
}

func (*demoCommand) examples() string {
	return `The demo starts a node with a temporary store, a target limited to 5 requests a second, and a webhook
receiver, all in this process on loopback ports. It removes its files when it ends. It animates the
progress on a terminal, and writes one line a second to a file or a pipe.

Try next: aquifer serve --help
`
}

// demo describes a burst of jobs for one target.
type demo struct {
	rps     int // the target's rate limit
	tenants []tenantCounts
	limit   time.Duration // timeout of the whole demo
}

func standardDemo() demo {
	return demo{
		rps:     5,
		tenants: []tenantCounts{{name: "alice", burst: 24}, {name: "bob", burst: 12}, {name: "carol", burst: 4}},
		limit:   time.Minute,
	}
}

// run runs the demo and keeps its files in dir.
func (d demo) run(ctx context.Context, dir string, stdout io.Writer) error {
	b := newDemoProgress(d.rps, d.tenants)
	target, err := startDemoServer(ctx, b.released)
	if err != nil {
		return err
	}
	defer target.Close()
	receiver, err := startDemoServer(ctx, b.delivered)
	if err != nil {
		return err
	}
	defer receiver.Close()
	yaml := fmt.Sprintf("upstreams:\n  %q: {rps: %d, max_concurrent: 2}\nwebhooks: {rps: 100, max_concurrent: 8}\n", target.Addr, d.rps)
	n, err := startDemoNode(ctx, dir, yaml)
	if err != nil {
		return err
	}
	b.begin(n.URL)
	err = d.play(ctx, n, newScreen(stdout), burst{progress: b, target: target, receiver: receiver})
	err = errors.Join(err, n.Stop())
	if err != nil {
		return err
	}
	_, err = io.WriteString(stdout, b.snapshot().summary())
	return err
}

// play submits the burst and displays its progress until every webhook is delivered.
func (d demo) play(ctx context.Context, n *loopback.Node, s *screen, jobs burst) error {
	ctx, cancel := context.WithTimeoutCause(ctx, d.limit, errDemoTimeout)
	defer cancel()
	g, both := errgroup.WithContext(ctx)
	g.Go(func() error { return jobs.send(both, n.URL) })
	g.Go(func() error { return s.follow(both, n.Done, jobs.progress.snapshot) })
	if err := g.Wait(); err != nil {
		return cmp.Or(context.Cause(ctx), err) // a cancellation or timeout is the root cause of err
	}
	return nil
}

// errDemoTimeout reports that the demo did not finish within its limit.
var errDemoTimeout = errors.New("the demo timed out: the node has lost or delayed a job")
