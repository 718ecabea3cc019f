package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/testkit/port"
)

// publicHost is the address of the target and the receiver, because jobs for loopback or a private address stay in their region.
// It is reserved for documentation, and make e2e-region-loss adds it to a network namespace.
const publicHost = "198.51.100.1"

// lossRun is one lossScenario. Its testbed has only the load and the verdict, and the regional fleet has the servers.
type lossRun struct {
	*testbed
	lossScenario
	cmd    *regionLossCmd
	fleet  *regionalFleet
	local  map[endpoint]*balancer // of each region's own nodes
	lostAt time.Time
}

func (r *lossRun) run(ctx context.Context, dir string) (a account, err error) {
	r.testbed = &testbed{times: defaultTimes(), ledger: newLedger()}
	r.ledger.replication, r.times.settle = true, 2*patience
	if err := r.startSinks(); err != nil {
		return a, err
	}
	defer func() { err = errors.Join(err, r.sinks.close()) }()
	options := fleetOptions{node: r.cmd.Node, dir: dir, sharedClaims: !r.withoutValkey, extraRoundTrip: 10 * time.Millisecond, deploy: r.deploy}
	err = withRegionalFleet(ctx, options, func(*regionalFleet) (err error) {
		a, err = r.play(ctx, scenario{run: r.underClients}, 0)
		return err
	})
	inOrderKeys := slices.DeleteFunc(r.ledger.snapshot(), func(e entry) bool { return !has(e.Key, orderSeparator) })
	a.Observed, a.faults = r.observed, slices.Concat(r.unmet, a.faults, orderFaults(inOrderKeys))
	return a, err
}

func (r *lossRun) startSinks() error {
	first, second, err := port.Pair()
	if err != nil {
		return err
	}
	public := func(addr string) string {
		_, number, _ := net.SplitHostPort(addr)
		return net.JoinHostPort(publicHost, number)
	}
	if r.sinks, err = newSinks(r.ledger, public(first), public(second)); err != nil {
		return fmt.Errorf("%w; make e2e-region-loss provides that address", err)
	}
	r.load = load{
		rate: r.cmd.Rate, users: 60, mix: &jobMix{rand: rand.New(rand.NewPCG(0, 0))},
		target: "http://" + public(first), receiver: "http://" + public(second), ledger: r.ledger,
	}
	return nil
}

// deploy gives the nodes the settings of a new app.
func (r *lossRun) deploy(ctx context.Context, f *regionalFleet) error {
	r.fleet, r.members, r.load.http = f, f.members(), f.http
	options := []string{"--config", "rates.yaml"}
	if !r.withoutValkey {
		options = append(options, "--valkey", flyValkeyURL)
	}
	err := errors.Join(
		os.WriteFile(filepath.Join(f.dir, "rates.yaml"), []byte(rates), 0o600),
		f.becomeMachines(),
		f.runRecipe(ctx, r.cmd.Script, options...),
		r.addBalancers(),
	)
	for _, m := range r.members {
		maps.Copy(m.Env, r.cmd.Env)
	}
	return err
}

// addBalancers spreads the steady load over all regions. Without Valkey, regions share no idempotency keys, so it goes to ams, and
// then to iad.
func (r *lossRun) addBalancers() (err error) {
	r.balancer, r.local = newBalancer(r.fleet.http), make(map[endpoint]*balancer)
	r.balancer.every = 3 * time.Second // as in fly.toml
	for _, region := range allRegions() {
		r.local[region] = r.balancer.part()
		for _, m := range r.fleet.nodes[region] {
			if m.clients, err = port.Take(); err != nil {
				return err
			}
			m.proxies = append(m.proxies, &tcpProxy{addr: m.clients, backend: m.Addr, to: region, net: r.fleet.net, identify: always(client)})
			r.balancer.add(backend{node: m.id, url: "http://" + m.clients})
			r.local[region].add(backend{node: m.id, url: "http://" + m.clients})
		}
	}
	r.local[ams].fallback, r.load.balancer = r.local[iad], r.balancer
	if r.withoutValkey {
		r.load.balancer = r.local[ams]
	}
	return nil
}

// underClients runs the script beside the clients that poll and that send ordered jobs.
func (r *lossRun) underClients(ctx context.Context, _ *testbed) error {
	ctx, cancel := context.WithTimeout(ctx, 3*failoverLimit)
	defer cancel()
	active, stop := context.WithCancel(ctx)
	var clients sync.WaitGroup
	var denied error
	clients.Go(func() { denied = r.poll(active) })
	for k, home := range []endpoint{ord, iad, ams, ams, ams, ams} {
		clients.Go(func() { r.submitInOrder(ctx, active, home, k) })
	}
	err := r.script(ctx)
	stop()
	clients.Wait()
	if denied != nil {
		r.unmet = append(r.unmet, denied.Error())
	}
	return err
}
