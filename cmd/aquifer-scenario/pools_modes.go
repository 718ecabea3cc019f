package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/backoff"
	"github.com/aquifer-fleet/aquifer/node"
	nodeclient "github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// poolMode is one way to distribute jobs over the workers.
type poolMode interface {
	// do runs job i to its end and reports whether the job completed.
	do(ctx context.Context, i int) (completed bool, err error)
	// heartbeat announces a worker.
	heartbeat(ctx context.Context, w *poolWorker) error
	// reputations returns the reputations by worker ID.
	reputations(ctx context.Context) (map[string]float64, error)
	close() error
}

// roundRobin sends each attempt to the next worker immediately, and retries a failed job after 1, 2, 4 and 8 s.
type roundRobin struct {
	workers   []*poolWorker
	transport *http.Transport
	attempts  atomic.Int64
}

func (r *roundRobin) do(ctx context.Context, _ int) (completed bool, err error) {
	for retry := 0; ; retry++ {
		w := r.workers[int(r.attempts.Add(1)-1)%len(r.workers)]
		req, err := http.NewRequestWithContext(ctx, http.MethodPost, w.url, http.NoBody)
		if err != nil {
			return false, err
		}
		resp, err := r.transport.RoundTrip(req)
		if err != nil {
			return false, err // the workers respond to every request, so the scenario itself is broken
		}
		err = resp.Body.Close()
		if resp.StatusCode == http.StatusOK || retry == job.DefaultMaxRetries {
			return resp.StatusCode == http.StatusOK, err
		}
		if err := pause(ctx, backoff.Delay(retry, time.Second, backoff.NoLimit)); err != nil {
			return false, err
		}
	}
}

func (r *roundRobin) heartbeat(context.Context, *poolWorker) error { return nil }

func (r *roundRobin) reputations(context.Context) (map[string]float64, error) {
	return map[string]float64{}, nil
}

func (r *roundRobin) close() error {
	r.transport.CloseIdleConnections()
	return nil
}

// poolNode sends jobs through a pool of a node that runs in this process.
type poolNode struct {
	flags   *poolsCmd
	client  *nodeclient.Client
	stop    context.CancelFunc
	stopped chan error
}

func startPoolNode(ctx context.Context, c *poolsCmd, env poolEnv) (poolMode, error) {
	cfg := node.DefaultConfig()
	cfg.DBPath, cfg.Pacing.MaxPendingPerUpstream, cfg.ShutdownTimeoutSeconds, cfg.ShutdownQuiesceMS = env.dir, 0, 1, 0
	limits := cfg.Targets.Default
	limits.RPS, limits.MaxConcurrent = c.RPS, 1024
	cfg.Targets.Pools = map[string]node.Target{c.Pool: limits}
	env.deps.NoListener = true
	n, err := node.New(cfg, env.deps)
	if err != nil {
		return nil, err
	}
	ctx, stop := context.WithCancel(ctx)
	p := &poolNode{flags: c, client: n.Client(), stop: stop, stopped: make(chan error, 1)}
	go func() { p.stopped <- n.Run(ctx) }()
	select {
	case <-n.Ready():
		return p, nil
	case err := <-p.stopped:
		stop()
		return nil, errors.Join(errors.New("the node did not start"), err)
	}
}

func (p *poolNode) do(ctx context.Context, i int) (completed bool, err error) {
	// An explicit max_retries makes a 429 use up a retry, as it does in the regular mode.
	got, err := p.client.Submit(ctx, nodeclient.Submission{
		UserID: "scenario", IdempotentKey: fmt.Sprint("job-", i), Method: http.MethodPost, PoolID: p.flags.Pool, MaxRetries: new(job.DefaultMaxRetries),
	})
	if err != nil {
		return false, err
	}
	for event, err := range p.client.Watch(ctx, got.JobID, "") {
		if err != nil {
			return false, err
		}
		completed = event.Name == string(job.Completed)
	}
	return completed, nil
}

func (p *poolNode) heartbeat(ctx context.Context, w *poolWorker) error {
	return p.client.RegisterMember(ctx, p.flags.Pool, nodeclient.Registration{
		MemberID: w.id, Address: w.url, CapacityRPS: w.capacity, HeartbeatIntervalSeconds: p.flags.Heartbeat.Seconds(),
	})
}

func (p *poolNode) reputations(ctx context.Context) (map[string]float64, error) {
	pools, err := p.client.Pools(ctx)
	byID := map[string]float64{}
	for _, pool := range pools {
		for _, m := range pool.Members {
			byID[m.ID] = m.Reputation
		}
	}
	return byID, err
}

func (p *poolNode) close() error {
	p.stop()
	return <-p.stopped
}
