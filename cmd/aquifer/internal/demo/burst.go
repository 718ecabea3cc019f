// Package demo has the three demos of the command "aquifer demo". They run real nodes on loopback, with simulated backends and clients.
package demo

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

// Burst sends a burst of jobs to a target with a rate limit, shows their progress, and keeps its files in dir.
func Burst(ctx context.Context, dir string, stdout io.Writer) error {
	return standardDemo().run(ctx, dir, stdout)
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
	b := newProgress(d.rps, d.tenants)
	target, err := startServer(ctx, b.released)
	if err != nil {
		return err
	}
	defer target.Close()
	receiver, err := startServer(ctx, b.delivered)
	if err != nil {
		return err
	}
	defer receiver.Close()
	yaml := fmt.Sprintf("upstreams:\n  %q: {rps: %d, max_concurrent: 2}\nwebhooks: {rps: 100, max_concurrent: 8}\n", target.Addr, d.rps)
	n, err := startNode(ctx, dir, yaml)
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
	ctx, cancel := context.WithTimeoutCause(ctx, d.limit, errTimeout)
	defer cancel()
	g, both := errgroup.WithContext(ctx)
	g.Go(func() error { return jobs.send(both, n.URL) })
	g.Go(func() error { return s.follow(both, n.Done, jobs.progress.snapshot) })
	if err := g.Wait(); err != nil {
		return cmp.Or(context.Cause(ctx), err) // a cancellation or timeout is the root cause of err
	}
	return nil
}

// errTimeout reports that the demo did not finish within its limit.
var errTimeout = errors.New("the demo timed out: the node has lost or delayed a job")
