package main

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/cmd/internal/commandline"
)

// maintenanceCmd runs the scenarios of routine operations: deployments, stalls and work on Valkey.
type maintenanceCmd struct {
	roundFlags
	Only  []string `help:"Scenarios to run; all if empty." placeholder:"NAME,..."`
	Store string   `help:"The nodes' store." default:"pebble" enum:"pebble,sqlite"`
	List  bool     `help:"List the scenarios and run none."`
}

// Validate checks the flags.
func (c *maintenanceCmd) Validate() error {
	if c.Parallel < 1 {
		return errors.New("--parallel must be positive")
	}
	return checkNames(c.Only, maintenanceScenarios())
}

// Run runs the scenarios, and reports them as the chaos command does.
func (c *maintenanceCmd) Run(ctx context.Context, s commandline.Streams) error {
	if c.List {
		listScenarios(s.Out, maintenanceScenarios())
		return nil
	}
	var rounds []round
	for _, it := range maintenanceScenarios() {
		if len(c.Only) > 0 && !slices.Contains(c.Only, it.name) {
			continue
		}
		it.maxAckWait = 30 * time.Second
		for _, p := range it.with {
			rounds = append(rounds, round{scenario: it, provider: p, replication: &replicationSetup{store: c.Store}})
		}
	}
	return c.run(ctx, rounds, reshardRate, s)
}

func maintenanceScenarios() []scenario {
	alone := []string{standalone}
	return []scenario{
		{
			name: "superseded", about: "a second process starts under a node's ID while the first runs a backlog",
			with: []string{standalone, "static", "gossip", "valkey"}, nodes: 2, script: superseded,
		},
		{
			name: "peer-stalled", about: "a peer with a tenant's finished jobs is suspended for 4 s and for 7 s while their keys are repeated",
			with: []string{"static", "gossip"}, script: peerStalled,
		},
		{
			name: "valkey-stalled", about: "Valkey is suspended for 300 ms and for 4 s while shared keys are repeated",
			with: []string{standalone, "static"}, nodes: 2, script: valkeyStalled,
		},
		{
			name: "valkey-only-cut", about: "a member loses Valkey while its peers reach it, and is killed later",
			with: []string{"static", "gossip", "valkey"}, script: valkeyOnlyCut,
		},
		{
			name: "snapshot-before", about: "Valkey returns with an old snapshot before a stopped node starts",
			with: alone, nodes: 1, script: snapshotBefore,
		},
		{
			name: "snapshot-after", about: "Valkey returns with an old snapshot after a node has restarted without it",
			with: alone, nodes: 1, script: snapshotAfter,
		},
		{
			name: "snapshot-later", about: "a node restarts, and then Valkey restarts with an old snapshot",
			with: alone, nodes: 1, script: snapshotLater,
		},
		{name: "reshard", about: "the slot of a node's copies moves between three shards under load", with: alone, nodes: 1, script: reshard},
		{
			name: "reshard-cluster", about: "the same with a cluster, whose membership and idempotency keys are in that slot",
			with: []string{"valkey"}, script: reshard,
		},
		{name: "evicting", about: "Valkey evicts keys from the start", with: alone, nodes: 1, script: evicting},
		{name: "evicting-late", about: "Valkey evicts keys, and is down when the node starts", with: alone, nodes: 1, script: evictingLate},
		{name: "evicting-changed", about: "Valkey's policy changes to eviction while the node runs", with: alone, nodes: 1, script: evictingChanged},
		{name: "info-denied", about: "Valkey evicts keys, and denies INFO and CONFIG", with: alone, nodes: 1, script: infoDenied},
		{name: "oversized", about: "one job among 200 exceeds Valkey's proto-max-bulk-len", with: alone, nodes: 1, script: oversized},
	}
}
