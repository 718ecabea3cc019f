package targets

import (
	"testing"

	"github.com/aquifer-fleet/aquifer/internal/testkit/logbook"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// Shared limits are divided by the number of nodes, also after a reload. Other limits and overrides are per node.
func TestSharedLimitsAreDividedAmongNodes(t *testing.T) {
	log := &logbook.Book{}
	shared, own := Target{RPS: 30, MaxConcurrent: 2, Shared: true}, Target{RPS: 7, MaxConcurrent: 7}
	c := Config{
		Store: blockingStore{}, Logger: log.Logger(),
		Targets:  Targets{Default: shared, Hosts: map[string]Target{"own.test": own}},
		Webhooks: Targets{Default: own, Hosts: map[string]Target{"shared.test": shared}},
	}
	r := newService(t, c)
	setNodes := func(nodes int) {
		r.SetNodes(nodes)
		r.policy.former = nil // the shares have settled
	}
	is := func(host string, rps float64, slots int) {
		t.Helper()
		if s := r.policy.TargetSettings(host).Own(); s.RPS != rps || s.MaxConcurrent != slots {
			t.Errorf("%s has %v rps and %d slots, want %v and %d", host, s.RPS, s.MaxConcurrent, rps, slots)
		}
	}

	is("any.test", 30, 2)
	setNodes(2)
	is("any.test", 15, 1)
	setNodes(0) // not known
	is("any.test", 0.3, 1)
	if got := r.policy.shared("any.test"); got == nil || got.Nodes != 0 || got.RPS != 30 {
		t.Errorf("shown as %+v", got)
	}
	setNodes(3)
	is("any.test", 10, 1)
	is("own.test", 7, 7)
	if got := r.policy.shared("own.test"); got != nil {
		t.Errorf("a per-node limit is shown as %+v", got)
	}
	if s := r.policy.ReceiverSettings("shared.test").Own(); s.RPS != 10 || s.MaxConcurrent != 1 {
		t.Errorf("a receiver has %v rps and %d slots", s.RPS, s.MaxConcurrent)
	}
	if s := r.policy.ReceiverSettings("any.test").Own(); s.RPS != 7 || s.MaxConcurrent != 7 {
		t.Errorf("another receiver has %v rps and %d slots", s.RPS, s.MaxConcurrent)
	}

	shared.MaxConcurrent = 7
	r.Reload(Targets{Default: shared}, Targets{Default: own})
	is("any.test", 10, 2)
	r.policy.overrides["any.test"] = store.Override{RPS: 25}
	is("any.test", 25, 2)
	r.policy.overrides["any.test"] = store.Override{MaxConcurrent: 5}
	is("any.test", 10, 5)
	r.Reload(Targets{Default: own}, Targets{Default: own})
	is("other.test", 7, 7)
	r.Reload(Targets{Default: Target{RPS: 3, MaxConcurrent: 1, Shared: true}}, Targets{Default: own})
	is("other.test", 1, 1)
}
