package sites

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

func TestSitesAreNotHarmed(t *testing.T) {
	// Choose seeds that are far from every threshold, because the figures vary between runs.
	for _, test := range []struct {
		seed  uint64
		nodes int
	}{{10, 1}, {11, 1}, {25, 1}, {32, 3}} {
		t.Run(fmt.Sprintf("seed=%d,nodes=%d", test.seed, test.nodes), func(t *testing.T) {
			t.Parallel()
			c := scenario{seed: test.seed}.compare(t, aquifer(test.nodes))
			if harms := c.harms(); len(harms) > 0 {
				t.Errorf("%s\n%s", strings.Join(harms, ", "), c.details())
			}
		})
	}
}

func TestSeedKeepsItsSite(t *testing.T) {
	const want = "8 workers, database 4, async, home 0.006 s, stops at a hang-up, 9 URLs, 0 assets, demand 2.0, regulars 0.07, visitors 0.01, office 0.04, more_visitors 0.05, more_sdks 1.84"
	if got := generate(21, traits{}).String(); got != want {
		t.Errorf("seed 21 has the site %q, want %q", got, want)
	}
}

type scenario struct {
	seed      uint64
	traits    traits
	disguised bool
}

func (sc scenario) compare(t *testing.T, with contender) comparison {
	s := generate(sc.seed, sc.traits)
	return comparison{site: s, direct: sc.play(t, s, direct), contender: sc.play(t, s, with)}
}

func (sc scenario) play(t *testing.T, s *site, start contender) (r result) {
	nodetest.Run(t, func(t *testing.T, f *nodetest.Fleet) {
		t.Cleanup(func() { time.Sleep(time.Minute) }) // abandoned polls and idle connections must end before the bubble does
		service := startService(t, f, s)
		clients := &traffic{
			site: s, network: f.Net, cdnMachine: f.Net.MachineAt("cdn.test", cdnAddress), urls: start(t, f, s), placeholders: placeholders(),
		}
		if sc.disguised {
			clients.disguise = &disguise{tactic: drawTactic(sc.seed)}
		}
		if s.restartAfter > 0 {
			clients.restartAt = time.Now().Add(s.restartAfter)
			time.AfterFunc(s.restartAfter, func() { service.process.Load().restart() })
		}
		clients.play(t.Context(), newRandom(sc.seed, timetableStream))
		r = result{
			tallies: clients.tallies,
			goodput: clients.useful.busiest() / clients.to.Sub(clients.from).Seconds(),
			crashes: service.crashCount.Load(),
		}
	})
	return r
}
