package gossip_test

import (
	"context"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/cluster/gossip"
	"github.com/aquifer-fleet/aquifer/cluster/gossip/gossiptest"
)

var machines = map[string]netip.Addr{"web1": netip.MustParseAddr("10.0.0.1"), "web2": netip.MustParseAddr("10.0.0.2")}

// runOnDebian runs a node on a machine whose own name resolves to 127.0.1.1.
func runOnDebian(t *testing.T, network *gossiptest.Network, name, address string, seeds ...string) *gossip.View {
	own := machines[name]
	cfg := gossip.Config{Self: cluster.Member{ID: name, Address: address, State: cluster.Active}, Join: seeds}
	view, err := gossip.New(cfg, gossip.Deps{
		Network: network.Host(own),
		Resolve: func(_ context.Context, host string) ([]netip.Addr, error) {
			if host == name {
				return []netip.Addr{netip.MustParseAddr("127.0.1.1")}, nil
			}
			return []netip.Addr{machines[host]}, nil
		},
		Source: func(to netip.Addr) (netip.Addr, bool) { return own, !to.IsLoopback() && to != own },
	})
	if err != nil {
		t.Fatal(err)
	}
	ended := make(chan error)
	go func() { ended <- view.Run(t.Context()) }()
	t.Cleanup(func() {
		<-ended
		time.Sleep(gossip.Aftermath)
	})
	return view
}

func TestNodeReplacesTheLoopbackAddressOfItsName(t *testing.T) {
	for _, seeds := range [][]string{{"web1", "web2"}, {"web1"}} { // a fleet's first node has no other seed
		synctest.Test(t, func(t *testing.T) {
			network := gossiptest.New(1)
			first := runOnDebian(t, network, "web1", "http://web1:8080", seeds...)
			time.Sleep(15 * time.Second)
			second := runOnDebian(t, network, "web2", "http://web2:8080", "web1", "web2")
			time.Sleep(5 * time.Second)
			for range 20 {
				settled := first.Roster().Unsettled == nil && second.Roster().Unsettled == nil
				if !settled || !first.RespondsToPing("web2") || !second.RespondsToPing("web1") {
					t.Fatalf("with the seeds %v, the rosters are %+v and %+v", seeds, first.Roster(), second.Roster())
				}
				time.Sleep(time.Second)
			}
		})
	}
}

func TestNodeWithALoopbackAddressJoinsNoOtherMachine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		view := runOnDebian(t, gossiptest.New(1), "web1", "http://127.0.0.1:8080", "web2")
		time.Sleep(15 * time.Second)
		if err := view.Roster().Unsettled; err == nil || !strings.Contains(err.Error(), "AQUIFER_CLUSTER_SELF_ADDR") {
			t.Errorf("the node reports %v", err)
		}
	})
}
