package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"golang.org/x/sync/errgroup"
)

// sceneConfig describes a scene: the node's limits and the targets' behaviour.
type sceneConfig struct {
	rps     float64 // rate limit of each target
	slots   int     // concurrency limit of each target
	targets int
	jobs    int                         // upper bound for the whole scene
	latency func(seq int) time.Duration // the target's response time for a job
	env     map[string]string           // extra environment for the node
}

// always returns a response time function that is d for every job.
func always(d time.Duration) func(int) time.Duration {
	return func(int) time.Duration { return d }
}

// sceneLimit is the timeout of one scene.
const sceneLimit = 5 * time.Minute

// submitters is the number of connections that submit jobs.
const submitters = 16

// paceRig is the running setup of a scene: a node and its targets.
type paceRig struct {
	clk      clock
	node     *dispatcher
	target   *pacedTarget
	template requestTemplate
	ledger   *ledger
	queued   int // jobs so far
}

// scene submits jobs to a running rig and evaluates the requests that arrive.
type scene func(context.Context, *paceRig) (sceneResult, error)

// runScene plays a scene in a new rig.
func (c *paceCmd) runScene(ctx context.Context, p sceneConfig, play scene) (result sceneResult, err error) {
	err = c.withRig(func(servers rig) error {
		return p.withTargets(ctx, func(ctx context.Context, s *paceRig) (err error) {
			s.node, err = servers.startNode(ctx, nodeName, nodeSetup{targets: p.config(), env: p.env})
			if err != nil {
				return err
			}
			defer s.node.Kill() // before the targets stop, so that it sees no failed requests
			s.template.host = s.node.Addr
			result, err = play(ctx, s)
			return err
		})
	})
	return result, err
}

// withTargets starts the scene's targets and its webhook receiver, calls use, and stops them.
func (p sceneConfig) withTargets(ctx context.Context, use func(context.Context, *paceRig) error) (err error) {
	clk, err := newClock()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, sceneLimit)
	defer cancel()
	sinks, stop := context.WithCancel(ctx)
	group, sinks := errgroup.WithContext(sinks)
	defer func() {
		stop()
		err = errors.Join(err, group.Wait())
	}()
	listeners, addrs, err := listen(p.targets + 1)
	if err != nil {
		return err
	}
	s := &paceRig{clk: clk, target: newPacedTarget(clk, p.latency), ledger: newLedger(p.jobs)}
	s.template = requestTemplate{targets: addrs[1:], receiver: addrs[0], body: jobBody(64)}
	group.Go(func() error { return serve(sinks, listeners[0], replyOK(func(*message) {})) })
	group.Go(func() error { return s.target.serve(sinks, listeners[1:]) })
	return use(ctx, s)
}

func (p sceneConfig) config() string {
	return fmt.Sprintf("defaults:\n  rps: %g\n  max_concurrent: %d\nwebhooks:\n  rps: 1000000000\n  max_concurrent: 64\n", p.rps, p.slots)
}

// listen opens n listeners on the loopback interface.
func listen(n int) (list []net.Listener, addrs []string, err error) {
	for range n {
		ln, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			for _, ln := range list {
				ln.Close()
			}
			return nil, nil, fmt.Errorf("listen: %w", err)
		}
		list, addrs = append(list, ln), append(addrs, ln.Addr().String())
	}
	return list, addrs, nil
}

// queue submits the next n jobs for the given number of tenants, numbered from first. It returns when all are acknowledged.
func (s *paceRig) queue(ctx context.Context, n, tenants, first int) error {
	f := s.template
	f.tenants, f.first = tenants, first
	l := load{
		template: f, ledger: s.ledger, clk: s.clk, conns: min(n, submitters),
		arrivals: newClosedLoop(s.clk, nil, s.queued, s.queued+n),
	}
	s.queued += n
	if err := l.run(ctx); err != nil {
		return err
	}
	return ctx.Err()
}

// open lets the target start responding.
func (s *paceRig) open() { close(s.target.gate) }

// mark is the start of a window.
type mark struct {
	at     int64         // ns of the shared clock
	cpu    time.Duration // the node's CPU time so far
	waited time.Duration // the node's run-queue wait so far
}

func (s *paceRig) mark() (mark, error) {
	u, err := s.node.Usage()
	if err != nil {
		return mark{}, fmt.Errorf("read the node's resource use (%w)\n%s", err, s.node.Process().Tail())
	}
	waited, err := runQueueWait(s.node.Process().ID())
	if err != nil {
		return mark{}, fmt.Errorf("how long the node waited for a core: %w", err)
	}
	return mark{s.clk.now(), u.CPU, waited}, nil
}

// window holds the measurements of one time interval.
type window struct {
	begin  int64 // ns of the shared clock
	span   time.Duration
	calls  []arrival
	cores  float64 // the node's CPU time divided by span
	waited float64 // its threads' run-queue wait divided by span
}

// windowSince returns the measurements from a mark until now.
func (s *paceRig) windowSince(from mark) (window, error) {
	now, err := s.mark()
	if err != nil {
		return window{}, err
	}
	span := time.Duration(now.at - from.at)
	return window{
		begin: from.at, span: span,
		cores: (now.cpu - from.cpu).Seconds() / span.Seconds(), waited: (now.waited - from.waited).Seconds() / span.Seconds(),
		calls: between(s.target.since(from.at), from.at, now.at),
	}, nil
}

// watch waits for d and returns the measurements of that interval.
func (s *paceRig) watch(ctx context.Context, d time.Duration) (window, error) {
	from, err := s.mark()
	if err != nil {
		return window{}, err
	}
	select {
	case <-time.After(d):
		return s.windowSince(from)
	case <-s.node.Process().Died():
		return window{}, s.node.Process().Ended()
	case <-ctx.Done():
		return window{}, ctx.Err()
	}
}
