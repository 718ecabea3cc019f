package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/internal/testkit/harness"
	"github.com/aquifer-fleet/aquifer/internal/testkit/port"
)

const (
	fixedPool  = "backends: [{url: %q, api_key_env: MODEL_API_KEY, max_concurrent: 6}]"
	fixedSlots = 6
	// recoverWithin is the time in which calls must succeed after a kill, or after a lone node is ready again.
	recoverWithin = 5 * time.Second

	haproxyConfig = `listen nodes
	bind %s
	mode http
	timeout connect 5s
	timeout check 5s
	timeout client 10m
	timeout server 10m
	balance roundrobin
	option httpchk GET /ready
	default-server check inter 500ms fall 1 rise 1
`
)

// deploy replaces each node with the binary in turn, with a gap between them. Meanwhile 14 users repeat call through HAProxy.
func (r *clusterRun) deploy(ctx context.Context, binary string, gap time.Duration, call func(addr, user string, i int)) (string, error) {
	users, placed := r.users(ctx, 8, 4, 2)
	addr, err := port.Take()
	config, steps := fmt.Appendf(nil, haproxyConfig, addr), []step{after(10 * time.Second)}
	var stops []float64
	for _, m := range r.members {
		config = fmt.Appendf(config, "\tserver %s %s\n", m.id, m.Addr)
		steps = append(steps, do(func() error {
			begin := time.Now()
			err := m.Stop(drainLimit)
			m.Path, stops = binary, append(stops, time.Since(begin).Seconds())
			return err
		}), m.start, after(gap))
	}
	haproxy := &harness.Supervisor{Name: "haproxy", Path: "haproxy", Args: []string{"-n", "200", "-f", "haproxy.cfg"}, Dir: r.dir, Addr: addr}
	defer haproxy.Kill()
	if err := cmp.Or(placed, err, os.WriteFile(filepath.Join(r.dir, "haproxy.cfg"), config, 0o600), haproxy.Start(ctx)); err != nil {
		return "", err
	}
	var deployed atomic.Bool
	err = together(staggered(len(users), 500*time.Millisecond, func(i int) {
		for !deployed.Load() && ctxtime.Sleep(ctx, shortCall) {
			call(addr, users[i], i)
		}
	}), func(ctx context.Context) error {
		defer deployed.Store(true)
		return inOrder(steps...)(ctx)
	})(ctx)
	figures, missed := r.verdict()
	return figures + fmt.Sprintf("the nodes stop in %.1f s\n", stops), errors.Join(err, missed)
}

// rollingStreams restarts each node under streams of 60 s and unstreamed calls of 30 s, more than the pool runs at once.
func rollingStreams(nodes int) clusterScenario {
	return func(ctx context.Context, s clusterSetup) (figures string, err error) {
		s.nodes = nodes
		err = s.run(ctx, fixedPool, func(r *clusterRun) (err error) {
			figures, err = r.deploy(ctx, s.Node, 0, func(addr, user string, i int) {
				r.callSDK(ctx, addr, r.add(callRecord{user: user, stream: i%2 == 0, length: time.Minute / time.Duration(1+i%2)}))
			})
			r.mu.Lock()
			defer r.mu.Unlock()
			return errors.Join(err, require(r.peak <= fixedSlots, "%d calls were in flight on %d slots", r.peak, fixedSlots))
		})
		return figures, err
	}
}

// upgradeEach upgrades each node under short calls. Half of the users send idempotency keys, and some of those repeat each call.
func upgradeEach(ctx context.Context, s clusterSetup) (figures string, err error) {
	if s.Old == "" {
		return "skipped without --old\n", nil
	}
	old := s
	old.Node = s.Old
	err = old.run(ctx, fixedPool, func(r *clusterRun) (err error) {
		figures, err = r.deploy(ctx, s.Node, 15*time.Second, func(addr, user string, i int) {
			c := r.add(callRecord{user: user, keyed: i%2 == 0, stream: i%4 >= 2, length: 3 * shortCall})
			r.callSDK(ctx, addr, c)
			if c.err != nil || !c.keyed || c.stream || !ctxtime.Sleep(ctx, 2*time.Second) {
				return
			}
			r.callSDK(ctx, addr, c)
		})
		return err
	})
	return figures, err
}

// restartAlone restarts a single node about 2 s after a call of the given length has started. Three more wait for the route's rate.
func restartAlone(first time.Duration) clusterScenario {
	return func(ctx context.Context, s clusterSetup) (figures string, err error) {
		s.nodes = 1
		err = s.run(ctx, "url: %q, rps: 2/min", func(r *clusterRun) error {
			m := r.members[0]
			var signaled, ready time.Time
			var answered [3]time.Time
			restart := inOrder(after(2*time.Second), do(func() error {
				signaled = time.Now()
				return errors.Join(require(r.model.Counts().Executed == 1, "the calls did not wait"), m.Stop(drainLimit))
			}), r.writeRoute("url: %q"), after(2500*time.Millisecond), m.start, do(func() error { ready = time.Now(); return nil }))
			started := eventually(do(func() error { return require(r.model.Counts().Executed > 0, "the first call did not start") }))
			err := together(
				staggered(1, 0, func(int) { r.callSDK(ctx, m.Addr, r.add(callRecord{user: "user", length: first})) }),
				inOrder(started, together(restart, staggered(len(answered), 0, func(i int) {
					r.callSDK(ctx, m.Addr, r.add(callRecord{user: "user"}))
					answered[i] = time.Now()
				}))))(ctx)
			last := slices.MaxFunc(answered[:], time.Time.Compare)
			calls, missed := r.verdict()
			figures = calls + fmt.Sprintf("after SIGTERM, the node is ready in %.1f s, and the waiting calls end in %.1f s\n",
				ready.Sub(signaled).Seconds(), last.Sub(signaled).Seconds())
			return errors.Join(err, missed, require(last.Sub(ready) <= recoverWithin, "a call ended over %v after the restart", recoverWithin))
		})
		return figures, err
	}
}

func killProxied(ctx context.Context, s clusterSetup) (string, error) {
	s.Provider, s.proxied = "static", true
	return killEach(ctx, s)
}

// killEach kills each node in turn, and sends calls and jobs to the others for 15 s. The clients do not retry.
func killEach(ctx context.Context, s clusterSetup) (figures string, err error) {
	err = s.run(ctx, fixedPool, func(r *clusterRun) error {
		users, missed := r.users(ctx, 3, 2, 2)
		for _, m := range r.members {
			r.probe(ctx, users, 10*time.Second) // so that the peers use the node, and have connections to it
			m.Kill()
			for _, p := range r.probe(ctx, users, 15*time.Second) {
				figures += fmt.Sprintf("%s killed: %d of %d %s failed, the last sent after %.1f s; the slowest took %.1f s\n",
					m.id, p.failed, p.sent, p.kind, p.lastFailure.Seconds(), p.slowest.Seconds())
				missed = errors.Join(missed, require(p.slowest <= recoverWithin, "%s are slow without %s", p.kind, m.id),
					require(p.lastFailure <= recoverWithin, "%s fail without %s: %v", p.kind, m.id, p.err))
			}
			if err := inOrder(m.start, r.converged)(ctx); err != nil {
				return err
			}
		}
		return missed
	})
	return figures, err
}

// probeResult describes the requests of one kind.
type probeResult struct {
	kind                 string
	send                 func(context.Context, string, *callRecord)
	keyed                bool
	sent, failed         int
	lastFailure, slowest time.Duration
	err                  error
}

// probe sends ten requests a second to the running nodes.
func (r *clusterRun) probe(ctx context.Context, users []string, length time.Duration) []probeResult {
	const interval = 100 * time.Millisecond
	ctx, cancel := context.WithTimeout(ctx, length+patience)
	defer cancel()
	results := []probeResult{{kind: "calls", send: r.callOnce}, {kind: "keyed calls", send: r.callOnce, keyed: true}, {kind: "jobs", send: r.submitJob}}
	begin, up := time.Now(), r.up()
	_ = staggered(int(length/interval), interval, func(i int) { // a timeout shows as failed requests
		p := &results[i%len(results)]
		c := r.add(callRecord{user: users[i%len(users)], keyed: p.keyed})
		p.send(ctx, up[i/len(results)%len(up)].Addr, c)
		r.mu.Lock()
		defer r.mu.Unlock()
		p.sent, p.slowest = p.sent+1, max(p.slowest, time.Since(c.sent))
		if c.err != nil {
			p.failed, p.lastFailure, p.err = p.failed+1, max(p.lastFailure, c.sent.Sub(begin)), c.err
		}
	})(ctx)
	return results
}
