package pool

import (
	"errors"
	"fmt"
	"log/slog"
	"testing"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/apiwire"
	"github.com/aquifer-fleet/aquifer/node/internal/queue"
	"github.com/aquifer-fleet/aquifer/node/internal/queue/targets"
)

func newTestRegistry() *Registry {
	return NewRegistry(Config{
		CheckHost: func(string) error { return nil }, Changed: func(string) {}, Queues: func() []queue.View { return nil },
		PoolQueues: func() []queue.View { return nil },
		Share:      func(string) targets.PoolShare { return shareOf(1) }, Logger: slog.New(slog.DiscardHandler),
	})
}

func TestHealthOmitsTheQueryOfAnAddress(t *testing.T) {
	r := newTestRegistry()
	member := apiwire.Registration{MemberID: "m", Address: "http://member.test/run?key=secret", CapacityRPS: 1, HeartbeatIntervalSeconds: 30}
	if err := r.Register("p", member); err != nil {
		t.Fatal(err)
	}
	if got := r.Health()["p"].Members[0].Address; got != "http://member.test/run" {
		t.Errorf("health shows the address %q", got)
	}
}

func TestRegistryRejectsPoolsAndMembersBeyondItsLimits(t *testing.T) {
	r := newTestRegistry()
	register := func(pool, member int) error {
		return r.Register(fmt.Sprint("p", pool), apiwire.Registration{
			MemberID: fmt.Sprint("m", member), Address: "http://member.test/", CapacityRPS: 1, HeartbeatIntervalSeconds: 30,
		})
	}
	for i := range 1000 {
		if err := errors.Join(register(i, 0), register(0, i)); err != nil {
			t.Fatal(err)
		}
	}
	for reason, err := range map[string]error{"pools": register(1000, 0), "pool_members": register(0, 1000)} {
		if e, ok := errors.AsType[*fault.Error](err); !ok || e.Kind != fault.Overloaded || e.Limit.Reason != reason || e.Limit.Limit != 1000 {
			t.Errorf("beyond the limit of %s: %v", reason, err)
		}
	}
	if err := register(0, 999); err != nil {
		t.Errorf("heartbeat in a full pool: %v", err)
	}
	members, listed := 0, 0
	for _, p := range r.Health() {
		members, listed = members+p.MemberCount, listed+len(p.Members)
	}
	if members != 1999 || listed != maxHealthMembers {
		t.Errorf("health counts %d members and lists %d, want 1999 and %d", members, listed, maxHealthMembers)
	}
	if err := errors.Join(r.Remove("p1", "m0"), register(1000, 0)); err != nil {
		t.Errorf("a pool that lost its last member still counts: %v", err)
	}
}
