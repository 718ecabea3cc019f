package targets

import (
	"context"
	"net/netip"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/testkit/logbook"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/exchange"
)

func TestWrittenLimitsAreDividedAmongReachableMembers(t *testing.T) {
	written := Targets{Default: Target{RPS: 30, MaxConcurrent: 7, Written: Written{RPS: true, MaxConcurrent: true}}}
	s := newService(t, Config{Store: blockingStore{}, Logger: (&logbook.Book{}).Logger(), Targets: written, Webhooks: written})
	d := &Divider{
		Service: s, SelfID: "a", Members: exchange.List{IDs: []string{"b", "c", "gone"}},
		Unreachable: func(id string) bool { return id == "gone" },
	}
	want := func(host string, rps float64, slots int) {
		t.Helper()
		target, receiver := s.policy.TargetSettings(host), s.policy.ReceiverSettings(host).Own()
		if own := target.Own(); own.RPS != rps || own.MaxConcurrent != slots || receiver.RPS != rps || target.Parts.Loan.Hold {
			t.Errorf("%s has %+v as a target and %+v as a receiver, want %v rps and %d slots", host, own, receiver, rps, slots)
		}
	}
	s.SetNodes(0)
	s.HoldShared(true)
	d.Update()
	want("api.test", 10, 3)
	want("10.0.0.1:8080", 10, 3)
	for _, local := range []string{"localhost:3000", "app.localhost", "127.0.0.2", "[::1]:3000"} {
		want(local, 30, 7)
	}
	want("sidecar:9000", 10, 3)
	s.policy.addresses.resolve(t.Context(), func(_ context.Context, name string) ([]netip.Addr, error) {
		return []netip.Addr{netip.MustParseAddr(map[bool]string{true: "127.0.1.1", false: "10.0.0.2"}[name == "sidecar"])}, nil
	})
	want("sidecar:9000", 30, 7)
	want("api.test", 10, 3)
	if s.policy.AwaitsShare() {
		t.Error("the node waits for its share")
	}
	d.Unreachable = func(string) bool { return true }
	if soon, late := d.division(time.Now()), d.division(time.Now().Add(2*memberGrace)); soon.peers != 2 || late.peers != 0 {
		t.Errorf("after failed probes, %d and then %d peers count, want 2 and 0", soon.peers, late.peers)
	}
}
