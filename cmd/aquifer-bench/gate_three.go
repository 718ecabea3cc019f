package main

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/testkit/harness"
	"github.com/aquifer-fleet/aquifer/internal/testkit/port"
	"github.com/aquifer-fleet/aquifer/node/client"
)

// The candidates of gate --three.
const (
	threeNodes      = "3 nodes"
	threeUncopied   = "3 no copies"
	threeJetStreams = "3 jetstream"
)

const clusterSize = 3

// clustersOfThree returns what survives the loss of a machine, and the same nodes without their copies.
func (c *gateCmd) clustersOfThree(env map[string]string) []candidate {
	setup := nodeSetup{durability: durabilityDefault, env: env}
	uncopied := setup.withDefaults(map[string]string{"AQUIFER_REPLICATION": "off"})
	list := []candidate{
		{name: threeNodes, start: func(ctx context.Context, r rig) (*dispatcher, error) {
			return r.startThreeNodes(ctx, setup, true)
		}},
		{name: threeUncopied, start: func(ctx context.Context, r rig) (*dispatcher, error) {
			return r.startThreeNodes(ctx, uncopied, false)
		}},
	}
	if path, found := c.Peer[jetStreamName]; found {
		path, _ = filepath.Abs(path) // withPeers has checked it
		list = append(list, candidate{name: threeJetStreams, start: func(ctx context.Context, r rig) (*dispatcher, error) {
			return r.startThreeJetStreams(ctx, path, env)
		}})
	}
	return list
}

// startThreeNodes starts a gossip cluster. With copies, it returns once each node has a holder.
func (r rig) startThreeNodes(ctx context.Context, setup nodeSetup, copies bool) (*dispatcher, error) {
	var all []*dispatcher
	var join string
	for i := range clusterSize {
		d, err := r.startMember(ctx, fmt.Sprint("node-", i+1), setup, "1000", join)
		if err != nil {
			return nil, err
		}
		all, join = append(all, d), d.Env["AQUIFER_CLUSTER_GOSSIP_BIND"]
	}
	for _, d := range all {
		api, err := client.New("http://"+d.Addr, nil)
		if err != nil {
			return nil, err
		}
		err = d.Process().Await(ctx, 30*time.Second, func(ctx context.Context) bool {
			h, err := api.Health(ctx)
			joined := err == nil && h.Cluster != nil && h.Cluster.Members == clusterSize
			return joined && (!copies || (h.Replication != nil && h.Replication.State == "ok"))
		})
		if err != nil {
			return nil, fmt.Errorf("wait for the cluster at %s: %w", d.Addr, err)
		}
	}
	return asCluster(all), nil
}

// startThreeJetStreams starts servers that each have a replica of the stream, and sync each message.
func (r rig) startThreeJetStreams(ctx context.Context, path string, env map[string]string) (*dispatcher, error) {
	addresses := make([]string, 2*clusterSize)
	for i := range addresses {
		var err error
		if addresses[i], err = port.Take(); err != nil {
			return nil, err
		}
	}
	var all []*dispatcher
	var servers []*harness.Supervisor
	routes := addresses[clusterSize:]
	for i, listen := range addresses[:clusterSize] {
		name := fmt.Sprint(jetStreamName, "-", i+1)
		s := &harness.Supervisor{Name: name, Path: path, Env: env, Dir: r.Dir, Addr: listen, Args: []string{
			"--sync", "--dir=" + name, "--cluster=" + routes[i], "--routes=" + strings.Join(routes, ","), "--listen=" + listen,
		}}
		all, servers = append(all, &dispatcher{Supervisor: s}), append(servers, s)
	}
	return asCluster(all), r.StartTogether(ctx, servers...)
}

// asCluster returns one dispatcher for processes that all take jobs.
func asCluster(all []*dispatcher) *dispatcher {
	for i, d := range all[1:] {
		all[i].next = d
		all[0].otherHosts = append(all[0].otherHosts, d.Addr)
	}
	return all[0]
}
