package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/internal/testkit/harness"
	"github.com/aquifer-fleet/aquifer/internal/testkit/port"
)

// fleetNode is a member of a cluster, with the clients' connections to it.
type fleetNode struct {
	*dispatcher
	id    string
	conns connPool
}

// fleetCluster is a running cluster.
type fleetCluster struct {
	build    fleetBuild
	provider string
	// alone means that the nodes have no cluster settings.
	alone bool
	// saturated means that the nodes run inside onOneCore, and that the load grows with their number.
	saturated bool
	// replicated turns on replication and shared idempotency, as deploy.sh --valkey does.
	replicated  bool
	valkeyDelay time.Duration

	valkey     *harness.Supervisor // nil if the cluster needs none
	valkeyAddr string              // at which the nodes reach it
	nodes      []*fleetNode
}

// startCluster starts the given number of nodes, and waits until each lists them all.
func (r *fleetRig) startCluster(ctx context.Context, c *fleetCluster, size int) (err error) {
	if c.replicated || c.provider == "valkey" {
		if c.valkey, err = r.servers.startValkey(ctx); err != nil {
			return err
		}
		c.valkeyAddr = c.valkey.Addr
	}
	if c.valkeyDelay > 0 {
		if c.valkeyAddr, err = delayReplies(ctx, c.valkeyAddr, c.valkeyDelay); err != nil {
			return err
		}
	}
	for i := range size {
		if err := r.addNode(ctx, c); err != nil {
			return err
		}
		if c.provider == "gossip" && i%joinsAtOnce == 0 && !c.alone {
			if err := c.awaitMembers(ctx); err != nil {
				return err
			}
		}
	}
	if c.alone {
		return nil
	}
	return c.awaitMembers(ctx)
}

// joinsAtOnce limits the nodes that join by gossip together. A joining node syncs with many members, and all share the CPUs here.
const joinsAtOnce = 10

// addNode starts a further node of a cluster. It does not wait until the node has joined.
func (r *fleetRig) addNode(ctx context.Context, c *fleetCluster) error {
	listen, gossip, err := port.Pair()
	if err != nil {
		return err
	}
	id := fmt.Sprint("node-", len(c.nodes)+1)
	env := map[string]string{
		"AQUIFER_LISTEN": listen, "AQUIFER_CLUSTER_ENABLED": "true", "AQUIFER_CLUSTER_PROVIDER": c.provider,
		"AQUIFER_CLUSTER_SELF_ID": id, "AQUIFER_CLUSTER_SELF_ADDR": "http://" + listen, "AQUIFER_PEER_SECRET": "secret of the benchmark",
	}
	if c.provider == "gossip" {
		env["AQUIFER_CLUSTER_GOSSIP_BIND"] = gossip
	}
	if c.provider == "gossip" && len(c.nodes) > 0 {
		env["AQUIFER_CLUSTER_JOIN"] = c.nodes[0].Env["AQUIFER_CLUSTER_GOSSIP_BIND"]
	}
	if c.alone {
		env = map[string]string{"AQUIFER_LISTEN": listen}
	}
	if c.saturated {
		env["GOMAXPROCS"], env["AQUIFER_MAX_SYNC_LAG_MS"] = "1", "0" // a sync also waits for the shared core
	}
	if c.valkey != nil {
		env["AQUIFER_VALKEY_URL"] = "redis://" + c.valkeyAddr
		env["AQUIFER_CLUSTER_VALKEY_TIMEOUT_MS"] = "2000" // Valkey shares the CPUs with all nodes
	}
	if c.replicated {
		env["AQUIFER_REPLICATION"], env["AQUIFER_REPLICATION_KEYS"] = "valkey", strings.Repeat("k", 32)
		env["AQUIFER_REMOTE_IDEMPOTENCY_ENABLED"] = "true"
	}
	targets := rates("") + "routes:\n"
	for name, urls := range r.routes {
		targets += fmt.Sprintf("  %s: {urls: [\"%s\"], max_concurrent: 4096}\n", name, strings.Join(urls, `", "`))
	}
	options := r.nodeOptions
	options.Node = c.build.path
	d, err := options.newNode(filepath.Join(r.servers.Dir, strings.ReplaceAll(listen, ":", "-")), nodeSetup{targets: targets, env: env})
	if err == nil && c.saturated { // Linux shares a core fairly between sessions, so no node waits long enough to seem dead
		d.Args = []string{d.Path}
		d.Path, err = exec.LookPath("setsid")
	}
	if err != nil {
		return err
	}
	d.ReadyPath = "/health"
	c.nodes = append(c.nodes, &fleetNode{dispatcher: d, id: id})
	return r.servers.Start(ctx, d.Supervisor)
}

// awaitMembers waits until each node lists as many members as the cluster has. It polls one node at a time, so that
// it adds little load.
func (c *fleetCluster) awaitMembers(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, fleetPatience)
	defer cancel()
	for _, n := range c.nodes {
		for listed := n.members(ctx); listed != len(c.nodes); listed = n.members(ctx) {
			if !ctxtime.Sleep(ctx, 100*time.Millisecond) {
				return fmt.Errorf("%s lists %d of %d members: %w", n.id, listed, len(c.nodes), ctx.Err())
			}
		}
	}
	return nil
}

// members returns how many members the node lists, or 0 if it does not respond or has not joined.
func (n *fleetNode) members(ctx context.Context) int {
	var health struct {
		Cluster cluster.Status `json:"cluster"`
	}
	resp, err := harness.Get(ctx, "http://"+n.Addr+"/health")
	if err != nil || json.Unmarshal(resp.Body, &health) != nil || health.Cluster.Unsettled != "" {
		return 0
	}
	return health.Cluster.Members
}

// ownerOf returns the index of the node that ranks first for a user.
func (c *fleetCluster) ownerOf(user string) int {
	members := make([]cluster.Member, len(c.nodes))
	for i, n := range c.nodes {
		members[i] = cluster.Member{ID: n.id, State: cluster.Active}
	}
	return slices.Index(members, cluster.Rank(members, user)[0])
}

// peerRequests counts the requests that nodes have sent to each other on behalf of clients.
type peerRequests struct {
	Forwards   float64 `json:"forwards"`
	KeyLookups float64 `json:"key_lookups"`
}

func peerRequestsOf(ctx context.Context, c *fleetCluster) (sum peerRequests, _ error) {
	for _, n := range c.nodes {
		resp, err := harness.Get(ctx, "http://"+n.Addr+"/metrics")
		if err != nil {
			return sum, fmt.Errorf("metrics of %s: %w", n.id, err)
		}
		sum.Forwards += sampleOf(string(resp.Body), "aquifer_cluster_forward_seconds_count")
		sum.KeyLookups += sampleOf(string(resp.Body), "aquifer_cluster_key_lookups_total")
	}
	return sum, nil
}

// since returns the growth of the counts for each of n client requests.
func (p peerRequests) since(before peerRequests, n int) peerRequests {
	return peerRequests{(p.Forwards - before.Forwards) / float64(n), (p.KeyLookups - before.KeyLookups) / float64(n)}
}

// sampleOf returns the value of a series without labels, or 0 if the metrics lack it.
func sampleOf(metrics, name string) float64 {
	_, rest, _ := strings.Cut(metrics, "\n"+name+" ")
	text, _, _ := strings.Cut(rest, "\n")
	value, _ := strconv.ParseFloat(text, 64)
	return value
}
