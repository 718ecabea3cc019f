package main

import (
	"context"
	"strings"

	"github.com/aquifer-fleet/aquifer/internal/testkit/port"
)

// candidate is a configuration to measure. Its start function launches a dispatcher.
type candidate struct {
	name      string
	start     func(context.Context, rig) (*dispatcher, error)
	jobs      int // overrides the workload's job count unless 0
	orderKeys int // the number of order keys; 0 for none
}

// The names of the node under test and of its baseline.
const (
	nodeName  = "node"
	relayName = "relay"
)

func relayCandidate(env map[string]string) candidate {
	return candidate{name: relayName, start: func(ctx context.Context, r rig) (*dispatcher, error) {
		return r.startSelf(ctx, "relay", env)
	}}
}

func nodeCandidate(name string, setup nodeSetup) candidate {
	return candidate{name: name, start: func(ctx context.Context, r rig) (*dispatcher, error) {
		return r.startNode(ctx, nodeName, setup)
	}}
}

// replicatedCandidate is a node that keeps encrypted copies in a Valkey of its own, on the same machine.
func replicatedCandidate(setup nodeSetup) candidate {
	return candidate{name: "replicated", start: func(ctx context.Context, r rig) (*dispatcher, error) {
		valkey, err := r.startValkey(ctx)
		if err != nil {
			return nil, err
		}
		return r.startNode(ctx, nodeName, setup.withDefaults(map[string]string{
			"AQUIFER_REPLICATION": "valkey", "AQUIFER_VALKEY_URL": "redis://" + valkey.Addr, "AQUIFER_REPLICATION_KEYS": strings.Repeat("k", 32),
		}))
	}}
}

// forwardedCandidate is a two-node cluster. The entry node has a millionth of the tenant capacity, so it forwards practically every
// job to the other node.
func forwardedCandidate(setup nodeSetup) candidate {
	return candidate{name: "forwarded", start: func(ctx context.Context, r rig) (*dispatcher, error) {
		behind, err := r.startMember(ctx, "behind", setup, "1000000", "")
		if err != nil {
			return nil, err
		}
		entry, err := r.startMember(ctx, "door", setup, "1", behind.Env["AQUIFER_CLUSTER_GOSSIP_BIND"])
		if err != nil {
			return nil, err
		}
		entry.next = behind
		return entry, nil
	}}
}

// startMember starts a cluster node. It joins the gossip address join, if that is set.
func (r rig) startMember(ctx context.Context, id string, setup nodeSetup, capacity, join string) (*dispatcher, error) {
	listen, gossip, err := port.Pair()
	if err != nil {
		return nil, err
	}
	return r.startNode(ctx, id, setup.withDefaults(map[string]string{
		"AQUIFER_LISTEN":                   listen,
		"AQUIFER_CLUSTER_ENABLED":          "true",
		"AQUIFER_CLUSTER_PROVIDER":         "gossip",
		"AQUIFER_CLUSTER_SELF_ID":          id,
		"AQUIFER_CLUSTER_SELF_ADDR":        "http://" + listen,
		"AQUIFER_CLUSTER_GOSSIP_BIND":      gossip,
		"AQUIFER_CLUSTER_JOIN":             join,
		"AQUIFER_CLUSTER_MAX_ACTIVE_USERS": capacity,
		"AQUIFER_PEER_SECRET":              "secret of the benchmark",
	}))
}
