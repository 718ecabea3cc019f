package gossip_test

import (
	"net/netip"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/cluster/gossip"
)

func TestNodeWaitsAMinuteForASlowSeed(t *testing.T) {
	bubble(t, func(t *testing.T, w *testNetwork) {
		at := netip.MustParseAddrPort("10.0.0.1:7946")
		seed, err := w.Host(at.Addr()).Listen(at, nil)
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = seed.Shutdown() }()
		go func() { // accepts connections and never reads them
			for {
				select {
				case <-seed.StreamCh():
				case <-t.Context().Done():
					return
				}
			}
		}()
		n := w.run(member("a", 2), func(c *gossip.Config) { c.Join = []string{"10.0.0.1"} })
		time.Sleep(50 * time.Second)
		if n.Roster().Unsettled == nil {
			t.Errorf("it has settled on %+v", n.Roster().Members)
		}
		time.Sleep(15 * time.Second)
		if err := n.Roster().Unsettled; err != nil {
			t.Errorf("it still waits: %v", err)
		}
	})
}
