//go:build crashpoints || lint

package main

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/client"
)

var (
	killsFlag = flag.Int("kills", 20, "processes that TestKillRandom kills")
	seedFlag  = flag.Uint64("seed", 0, "of TestKillRandom; 0 means any")
)

// TestKillRandom kills the process at random times, including during startup. It alternates durability modes on one store while
// clients submit every kind of job and stream some of them.
func TestKillRandom(t *testing.T) { killAtRandom(t, *killsFlag) }

func killAtRandom(t *testing.T, kills int, env ...string) {
	seed := *seedFlag
	if seed == 0 {
		seed = rand.Uint64()
	}
	t.Logf("seed %d", seed)
	random := rand.New(rand.NewPCG(seed, 0))
	w := newWorld(t)
	l := newRestartableNode(t, t.TempDir(), fastTargets, env...)
	c := l.client()
	shop := newLoadClients(t, w, c, random)
	for n := range kills {
		setting := modes()[n%2].setting
		if random.IntN(4) == 0 {
			l.killDuringStart(time.Duration(random.IntN(60))*time.Millisecond, setting)
			continue
		}
		l.begin(setting)
		_ = pause(t.Context(), time.Duration(random.IntN(700))*time.Millisecond)
		l.kill()
	}
	l.begin()
	all := finish(t, l, w, c, shop.close(), kills)
	report := totals(all)
	t.Logf("kills %d, accepted %d, completed %d, given up after %d crashes %d, lost %d, crashed attempts %d, extra calls %d, extra deliveries %d, delivered only by stream %d",
		kills, report.accepted, report.completed, maxCrashes, report.givenUp, report.lost, report.crashed,
		report.calls, report.deliveries, report.skipped)
}

// killDuringStart starts a process and kills it after the given time, whether or not it is ready.
func (l *restartableNode) killDuringStart(after time.Duration, env ...string) {
	l.t.Helper()
	l.launch(env...)
	_ = pause(l.t.Context(), after)
	l.kill()
}

// loadClients is a set of clients that submit jobs until close is called.
type loadClients struct {
	t         *testing.T
	world     *world
	client    *client.Client
	closing   chan struct{}
	customers sync.WaitGroup
	watchers  sync.WaitGroup

	mu     sync.Mutex // guards orders
	orders []*testJob
}

// work lists the kinds of job: the target's behaviour, the receiver's behaviour, and whether the client streams the job.
func work() []struct {
	path, hook string
	watched    bool
} {
	return []struct {
		path, hook string
		watched    bool
	}{
		{"/fast", "/fast", false},
		{"/fast", "/flaky", false},
		{"/fast", "/slow", false},
		{"/slow", "/fast", false},
		{"/flaky", "/fast", false},
		{"/flaky", "/flaky", true},
		{"/fast", "/fast", true},
		{"/slow", "/fast", true},
		{largePath, "/slow", false},
		{largePath, "/flaky", true},
	}
}

func newLoadClients(t *testing.T, w *world, c *client.Client, random *rand.Rand) *loadClients {
	s := &loadClients{t: t, world: w, client: c, closing: make(chan struct{})}
	for n := range 6 {
		mine := rand.New(rand.NewPCG(random.Uint64(), 0))
		s.customers.Go(func() { s.runClient(t.Context(), fmt.Sprint("customer", n), mine) })
	}
	return s
}

// runClient submits one job after another.
func (s *loadClients) runClient(ctx context.Context, name string, random *rand.Rand) {
	kinds := work()
	for n := 0; ; n++ {
		kind := kinds[random.IntN(len(kinds))]
		user := name
		if kind.path == "/flaky" || kind.hook == "/flaky" { // a flaky job slows its tenant down, so it gets its own tenant
			user = fmt.Sprint(name, "-", n)
		}
		o := newTestJob(s.world, user, fmt.Sprint("k", n), kind.path, kind.hook)
		s.mu.Lock()
		s.orders = append(s.orders, o)
		s.mu.Unlock()
		if err := o.submit(ctx, s.client); err != nil {
			s.t.Errorf("%s of %s: %v", o.IdempotentKey, name, err)
			return
		}
		if kind.watched {
			s.watchers.Go(func() {
				if err := o.watch(ctx, s.client); err != nil {
					s.t.Errorf("stream of %s of %s: %v", o.IdempotentKey, name, err)
				}
			})
		}
		select {
		case <-s.closing:
			return
		case <-time.After(time.Duration(random.IntN(40)) * time.Millisecond):
		}
	}
}

// close waits until all jobs are submitted and all streams have ended, and returns the jobs.
func (s *loadClients) close() []*testJob {
	close(s.closing)
	s.customers.Wait()
	s.watchers.Wait()
	return s.orders
}

// killTotals sums the outcomes of all jobs.
type killTotals struct {
	accepted, completed, givenUp, lost, crashed, calls, deliveries, skipped int
}

func totals(all []*history) (n killTotals) {
	for _, h := range all {
		n.accepted += count(h.id != "")
		n.completed += count(h.job.Status == "completed")
		n.givenUp += count(h.givenUp())
		n.lost += count(h.lost())
		n.skipped += count(h.job.Webhook.State == "skipped")
		n.crashed += h.crashed()
		n.calls += h.extraCalls()
		n.deliveries += h.extraDeliveries()
	}
	return n
}

func count(yes bool) int {
	if yes {
		return 1
	}
	return 0
}
