package fleets

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

// sharedRPS is the limit of metered.test, which all regions share.
const sharedRPS = 10

// member is a node, with the state that its operator and its region's load balancer see.
type member struct {
	*nodetest.Node
	up               atomic.Bool // it has started, and no fault is taking it down
	ready, siteReady atomic.Bool
	operator         *client.Client
}

func (m *member) region() string { return regionOf(m.Name) }

func (m *member) gossipAddress() string { return m.Machine.Addr().String() + ":7946" }

// addMembers creates all nodes, and assigns each join and each replacement its node.
func (w *world) addMembers() {
	for _, region := range w.regions {
		added := w.newNodes(region)
		for i := range w.sizes[region] + len(added) {
			n := w.fleet.NewNode(nodeName(region, i))
			n.MayFail, n.KeepsWork = true, true // the checker judges by what clients see
			w.members = append(w.members, &member{Node: n, operator: w.fleet.Client(n, clientMachine)})
		}
		for i, f := range added {
			if f.successor = nodeName(region, w.sizes[region]+i); f.kind == join {
				f.place = f.successor
			}
		}
	}
}

func (w *world) startMembers() {
	for _, region := range w.regions {
		w.writeConfig(region, 100)
		for _, m := range w.membersAt(region)[:w.sizes[region]] {
			w.start(m)
		}
	}
}

const configFormat = `
upstreams:
  api.test: {rps: %d, max_concurrent: 60}
  service.test: {rps: 100, max_concurrent: 60}
  inbox.test: {rps: 100}
  backlog.test: {rps: 0.5}
  metered.test: {rps: %d, max_concurrent: 60, shared: true}
%swebhooks: {rps: 100, max_concurrent: 16}
routes:
  site: {backends: [%s], listen: ":8088", api: http, anonymous: true, health_path: /healthz%s}
`

func (w *world) writeConfig(region string, apiRPS int) {
	backends := fmt.Sprintf(`{url: "http://%s-app1.test"}, {url: "http://%[1]s-app2.test"}`, region)
	if w.site == "spill" && len(w.regions) > 1 {
		backends += ", {regions: all, spill_after: 2s}"
	}
	var limit string
	if w.site == "fixed" {
		limit = ", max_concurrent: 30"
	}
	var operated string
	for _, r := range w.regions {
		operated += fmt.Sprintf("  %s.test: {rps: 100}\n  %s.test: {rps: 100}\n", operatedHost(r, pausedJobs), operatedHost(r, filteredJobs))
	}
	must(0, os.WriteFile(filepath.Join(w.dir, region), fmt.Appendf(nil, configFormat, apiRPS, sharedRPS, operated, backends, limit), 0o600))
}

// environment has the settings of fly.toml and compose.yaml, except for the addresses.
func (w *world) environment(m *member) []string {
	var peers, seeds, regions []string
	for _, o := range w.members {
		regions = append(regions, o.region()+"="+o.URL())
	}
	for _, o := range w.membersAt(m.region()) {
		peers = append(peers, o.Name+"="+o.URL())
		seeds = append(seeds, o.gossipAddress())
	}
	env := []string{
		"DB_PATH=/data/aquifer.db", "CONFIG_PATH=" + filepath.Join(w.dir, m.region()), "AQUIFER_NODE_ID=" + m.Name, "AQUIFER_LISTEN=:80",
		"AQUIFER_TRUSTED_NETWORKS=0.0.0.0/0",
		"AQUIFER_PEBBLE_CACHE_MB=8", "AQUIFER_MEMORY_LIMIT_MB=0", "AQUIFER_PEER_SECRET=a secret of this fleet",
		"AQUIFER_CLUSTER_ENABLED=true", "AQUIFER_CLUSTER_PROVIDER=" + w.provider, "AQUIFER_CLUSTER_SELF_ADDR=" + m.URL(),
	}
	switch w.provider {
	case "static":
		env = append(env, "AQUIFER_CLUSTER_MEMBERS="+strings.Join(peers, ","))
	case "gossip":
		env = append(env, "AQUIFER_CLUSTER_JOIN="+strings.Join(seeds, ","), "AQUIFER_CLUSTER_GOSSIP_ADVERTISE="+m.gossipAddress())
	case "valkey":
		env = append(env, "AQUIFER_REMOTE_IDEMPOTENCY_ENABLED=true", "AQUIFER_REMOTE_RESULT_ENABLED=true")
	}
	switch w.copies {
	case atHolder:
		if len(w.regions) > 1 { // as aquifer init writes it
			env = append(env, "AQUIFER_REGION_FAILOVER=jobs")
		}
	case inValkey:
		env = append(env, "AQUIFER_REPLICATION=valkey", "AQUIFER_REPLICATION_KEYS="+strings.Repeat("k", 32))
	case nowhere:
		env = append(env, "AQUIFER_REPLICATION=off")
	}
	if w.failover {
		env = append(env, "AQUIFER_REGION_FAILOVER=jobs", "AQUIFER_REMOTE_IDEMPOTENCY_ENABLED=true", "AQUIFER_CLUSTER_VALKEY_PREFIX="+m.region())
	}
	if len(w.regions) > 1 {
		env = append(env, "AQUIFER_REGION="+m.region(), "AQUIFER_REGIONS="+strings.Join(regions, ","), "AQUIFER_FLY_POLL_INTERVAL_SECONDS=5")
	}
	if w.hasValkey() {
		env = append(env, "AQUIFER_VALKEY_URL="+w.valkey.urlFor(m, w.valkeyRegion(m)))
	}
	return env
}

// start starts a node, and tries again as a supervisor would.
func (w *world) start(m *member) {
	cfg, _, err := node.FromEnv(w.environment(m), m.Name)
	m.Configure(func(c *node.Config) { *c = must(cfg, err) })
	for err := m.TryStart(); err != nil; err = m.TryStart() {
		w.record(event{kind: startFailed, node: m.Name, at: w.now(), text: err.Error()})
		sleep(5)
	}
	m.up.Store(true)
}

// stop shuts a node down gracefully, and reports whether its disk may be deleted.
func (w *world) stop(m *member) (empty bool) {
	at := w.now()
	m.Leave()
	w.record(event{kind: stopped, node: m.Name, at: at, text: fmt.Sprint(m.Fallen())})
	w.traceLog(m)
	keptTranscripts := slices.ContainsFunc(m.Log(), func(line string) bool {
		return strings.Contains(line, "transcripts handed over") && !strings.Contains(line, "left=0")
	})
	return !keptTranscripts && slices.ContainsFunc(m.Log(), func(line string) bool { return strings.Contains(line, "left_on_disk=0") })
}

func (w *world) traceLog(m *member) {
	if w.trace == nil {
		return
	}
	for _, line := range m.Log() {
		fmt.Fprintln(w.trace, "log", m.Name, line)
	}
}

// membersAt returns one node, those of a region, or all for "".
func (w *world) membersAt(place string) []*member {
	return filter(w.members, func(m *member) bool { return oneOf(place, m.Name, m.region(), "") })
}

func (w *world) running(place string) []*member {
	return filter(w.membersAt(place), func(m *member) bool { return m.up.Load() })
}

func (w *world) probe(m *member, path string) event {
	return w.roundTrip(m, request{method: "GET", path: path, timeout: 2})
}

// watch is the load balancer's health check.
func (w *world) watch(ctx context.Context, m *member) {
	for ctx.Err() == nil {
		ready := w.probe(m, "/ready")
		m.ready.Store(ready.ok())
		m.siteReady.Store(ready.ok() || ready.status != 0 && w.probe(m, "/ready?for=sites").ok())
		sleep(2)
	}
}

// balance returns the node to which a region's load balancer sends a request: a ready one, if there is any.
func (w *world) balance(r *rand.Rand, region string, site bool) *member {
	region = w.servingRegion(region)
	all := w.membersAt(region)
	if ready := filter(all, func(m *member) bool { return m.ready.Load() || site && m.siteReady.Load() }); ready != nil {
		return pick(r, ready...)
	}
	if running := w.running(region); running != nil {
		return pick(r, running...)
	}
	return all[0]
}
