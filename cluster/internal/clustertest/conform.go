package clustertest

import (
	"maps"
	"testing"
	"testing/synctest"

	"github.com/aquifer-fleet/aquifer/cluster"
)

// Provider is an implementation of cluster.View under test.
type Provider struct {
	// New prepares a cluster that is not running yet, and cleans it up when t ends. members are the initial members. A provider
	// with its own discovery may ignore them.
	New func(t *testing.T, members []cluster.Member) Cluster
	// Fixed is true if the member list is static. Such a provider does not notice joins, departures or drains, and knows only the
	// ID and address of other members.
	Fixed bool
	// Bubble runs each test in a bubble of testing/synctest.
	Bubble bool
}

// Cluster lets a test start and stop the nodes of a Provider.
type Cluster interface {
	// Start runs a node and returns its view, which may be unsettled. The node may have run before, possibly at another address,
	// and another node with the same ID may be running. The node must report m.ActiveTenants as its load.
	Start(t *testing.T, m cluster.Member) cluster.View
	// Leave shuts a node down gracefully.
	Leave(t *testing.T, id string)
	// Kill stops a node as kill -9 would. The node sends and receives nothing more.
	Kill(t *testing.T, id string)
}

// Conform tests that a provider meets the contract of cluster.View. Each subtest gets its own cluster, and waits up to a minute
// for each change to propagate.
func Conform(t *testing.T, p Provider) {
	tests := map[string]func(*harness){
		"settles with all members":         settles,
		"rosters are well formed":          wellFormed,
		"rosters do not change":            immutable,
		"member metadata propagates":       metadataPropagates,
		"Changes fires only on a change":   changes,
		"Announce applies locally at once": announceLocal,
		"Announce applies when canceled":   announceCanceled,
		"a single node settles":            single,
	}
	if !p.Fixed {
		maps.Copy(tests, map[string]func(*harness){
			"a draining member is seen to drain":     draining,
			"a member that leaves is gone":           leaving,
			"a member that is killed is gone":        killed,
			"a member joins later":                   joins,
			"a member returns at another address":    returns,
			"a member returns at once":               returnsAtOnce,
			"a duplicate ID is reported":             duplicate,
			"the whole cluster restarts and settles": restart,
		})
	}
	for name, f := range tests {
		t.Run(name, func(t *testing.T) {
			run := func(t *testing.T) { f(&harness{T: t, provider: p}) }
			if p.Bubble {
				synctest.Test(t, run)
			} else {
				run(t)
			}
		})
	}
}
