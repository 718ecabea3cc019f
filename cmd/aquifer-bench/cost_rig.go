package main

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
)

const poolBodyKB = 100

// builds are two running nodes: the old build, then the new one.
type builds [2]*dispatcher

func (c *costCmd) startBuilds(ctx context.Context, servers rig, setup nodeSetup) (b builds, err error) {
	env := c.env()
	env["AQUIFER_MAX_SYNC_LAG_MS"] = "0" // a busy machine must not cause rejections
	setup = setup.withDefaults(env)
	old := servers
	old.options.Node = c.Old
	if b[0], err = old.startNode(ctx, "old", setup); err != nil {
		return b, err
	}
	b[1], err = servers.startNode(ctx, "new", setup)
	return b, err
}

// cpuMicros returns the CPU time that each node has used since it started.
func (b builds) cpuMicros() (costSample, error) {
	old, errOld := b[0].Usage()
	current, errNew := b[1].Usage()
	return costSample{float64(old.CPU.Microseconds()), float64(current.CPU.Microseconds())}, errors.Join(errOld, errNew)
}

// requestCounts returns the number of warm-up requests, and the number of all requests, of both nodes together.
func (c *costCmd) requestCounts() (warmUp, total int) {
	warmUp = 2 * (c.Requests / 5)
	return warmUp, warmUp + 2*c.Requests
}

// sample warms the nodes up and measures them. send must make the requests from..to-1, and give request n to node n%2.
func (c *costCmd) sample(ctx context.Context, b builds, send func(ctx context.Context, from, to int) error) (s costSample, err error) {
	warmUp, total := c.requestCounts()
	if err := send(ctx, 0, warmUp); err != nil {
		return s, fmt.Errorf("warm-up: %w", err)
	}
	before, err := b.cpuMicros()
	if err != nil {
		return s, err
	}
	if err := send(ctx, warmUp, total); err != nil {
		return s, err
	}
	after, err := b.cpuMicros()
	for i := range s {
		s[i] = (after[i] - before[i]) / float64(c.Requests)
	}
	return s, err
}

func (c *costCmd) measureJobs(ctx context.Context, servers rig) (s costSample, err error) {
	b, err := c.startBuilds(ctx, servers, nodeSetup{})
	if err != nil {
		return s, err
	}
	_, total := c.requestCounts()
	// Tenants take turns as the nodes do, so each node gets 64 of them.
	r, err := newRun(servers.Dir, workload{C: c.C, Body: 256, Tenants: 128, Stall: 15 * time.Second}, total)
	if err != nil {
		return s, err
	}
	r.template.host, r.otherHosts = b[0].Addr, []string{b[1].Addr}
	s, err = c.sample(ctx, b, r.closed)
	err = errors.Join(err, servers.Stop(stopTimeout), r.sinks.close())
	if err != nil {
		return s, err
	}
	// A rejected job would make its node look cheaper.
	return s, errors.Join(r.rejection, r.ledger.tally(nil).verdict("a build"))
}

func (c *costCmd) measureCalls(ctx context.Context, servers rig) (s costSample, err error) {
	r, w := routeRig{servers: servers}, &routeLoad{BodyKB: 1}
	body := chatBody(1000, false)
	if c.Pool {
		w.BodyKB, body = poolBodyKB, conversationBody(poolBodyKB*1000, false)
	}
	if err := r.startTarget(ctx, w, false); err != nil {
		return s, err
	}
	setup := r.nodeSetup()
	if c.Pool {
		first := r.upstream
		if err := r.startTarget(ctx, w, false); err != nil {
			return s, err
		}
		setup.targets = fmt.Sprintf("routes: {openai: {urls: [%q, %q]}}\n", "http://"+first, "http://"+r.upstream)
	}
	// No call may wait for a default limit, because a queued call costs more than a direct one.
	setup.targets += rates("")
	b, err := c.startBuilds(ctx, servers, setup)
	if err != nil {
		return s, err
	}
	want := chatCompletion(len(body), w.outputTokens())
	s, err = c.sample(ctx, b, func(ctx context.Context, from, to int) error {
		ctx, cancel := context.WithTimeout(ctx, routeStall+time.Duration(to-from)*10*time.Millisecond)
		defer cancel()
		group, ctx := errgroup.WithContext(ctx)
		var sent atomic.Int64
		next := func() (n int, ok bool) {
			n = from + int(sent.Add(1)) - 1
			return n, n < to
		}
		for range c.C {
			group.Go(func() error { return b.callInTurn(ctx, body, want, next) })
		}
		return group.Wait()
	})
	if err != nil {
		return s, err
	}
	return s, errors.Join(awaitTokens(ctx, b[0], w.outputTokens()), awaitTokens(ctx, b[1], w.outputTokens()))
}

// conversationOf returns the conversation of a node's nth call. 100 conversations take turns, and end after 10 calls each.
func conversationOf(n int) int { return n/1000*100 + n%100 }

// callInTurn makes the calls that next yields, one at a time. Call n goes to node n%2.
func (b builds) callInTurn(ctx context.Context, body string, want []byte, next func() (n int, ok bool)) error {
	var callers [2]routeCaller
	for i, node := range b {
		callers[i] = routeCaller{addr: node.Addr, request: newChatRequest(node.Addr, routePath, body), want: want}
	}
	defer callers[0].close()
	defer callers[1].close()
	for n, ok := next(); ok; n, ok = next() {
		putDigits(callers[n%2].request.conversation, int64(conversationOf(n/2)))
		if err := callers[n%2].call(ctx); err != nil {
			return err
		}
	}
	return nil
}
