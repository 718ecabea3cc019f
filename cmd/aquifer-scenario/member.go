package main

import (
	"context"
	"maps"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/testkit/harness"
)

// member is a node that can be restarted on the same data. Each of its addresses has a proxy, so that no traffic bypasses the faults.
type member struct {
	harness.Node
	id      endpoint
	bind    string // the node's own gossip address
	peers   string // the proxy that peers use for the API
	gossip  string // the proxy that peers use for gossip
	clients string // the proxy that clients use

	proxies []*tcpProxy
	udp     *udpProxy // nil until the testbed starts
}

// Timeouts for a cluster to recover and for a graceful shutdown. The node's own shutdown timeout is set to 20 s.
const (
	startTimeout = time.Minute
	stopTimeout  = 30 * time.Second
)

// newMember prepares a node without proxies, in a directory of its own under parent.
func newMember(id endpoint, path, parent string) (*member, error) {
	n, err := harness.NewNode(string(id), path, filepath.Join(parent, string(id)), rates)
	return &member{Node: n, id: id}, err
}

// start opens the node's proxies, starts it and waits until it is ready.
func (m *member) start(ctx context.Context) error {
	for _, d := range m.proxies {
		if err := d.open(); err != nil {
			return err
		}
	}
	return m.Start(ctx)
}

// kill kills the node with SIGKILL and closes its proxies.
func (m *member) kill() {
	m.Kill()
	m.closeProxies()
}

// terminate shuts the node down gracefully with SIGTERM.
func (m *member) terminate() error {
	p := m.Process()
	if p == nil {
		return nil
	}
	// Close the proxies as soon as the node closes its own port, so that later connections are refused.
	var closing sync.WaitGroup
	closing.Go(func() {
		_ = p.Await(context.Background(), stopTimeout, func(ctx context.Context) bool { return !harness.Listens(ctx, m.Addr) })
		m.closeProxies()
	})
	defer closing.Wait()
	return m.Stop(stopTimeout)
}

func (m *member) closeProxies() {
	for _, d := range m.proxies {
		d.close()
	}
}

// setDefaults sets the node's environment, except for the provider's settings.
func (m *member) setDefaults(durability string) {
	maps.Copy(m.Env, map[string]string{
		"AQUIFER_LOG":                      "json",
		"AQUIFER_ATTEMPT_TIMEOUT_SECONDS":  "30",
		"AQUIFER_SHUTDOWN_QUIESCE_MS":      "1000",
		"AQUIFER_SHUTDOWN_TIMEOUT_SECONDS": "20",
		"AQUIFER_CLUSTER_ENABLED":          "true",
		"AQUIFER_CLUSTER_SELF_ID":          string(m.id),
		"AQUIFER_CLUSTER_SELF_ADDR":        "http://" + m.peers,
		"AQUIFER_PEER_SECRET":              "a secret of the chaos program",
	})
	if durability == durabilityFlush {
		m.Env["AQUIFER_PEBBLE_FLUSH_INTERVAL_MS"] = "100"
	}
}

// rates is a configuration whose limits are far above the load.
const rates = "defaults:\n  rps: 5000\n  max_concurrent: 256\n"

// standalone takes the place of a provider's name for nodes that form no cluster.
const standalone = "none"

// provider adds one membership provider's settings to a node's environment.
type provider func(m *member, all []*member, valkeyURL string)

func providers() map[string]provider {
	return map[string]provider{
		"static": func(m *member, all []*member, _ string) {
			m.Env["AQUIFER_CLUSTER_MEMBERS"] = listOf(all, func(o *member) string { return string(o.id) + "=http://" + o.peers })
		},
		"gossip": func(m *member, all []*member, _ string) {
			m.Env["AQUIFER_CLUSTER_GOSSIP_BIND"] = m.bind
			m.Env["AQUIFER_CLUSTER_GOSSIP_ADVERTISE"] = m.gossip
			m.Env["AQUIFER_CLUSTER_GOSSIP_KEY"] = "MDEyMzQ1Njc4OWFiY2RlZg=="
			m.Env["AQUIFER_CLUSTER_JOIN"] = listOf(all, func(o *member) string { return o.gossip })
		},
		"valkey": func(m *member, _ []*member, url string) {
			m.Env["AQUIFER_CLUSTER_VALKEY_URL"] = url
			m.Env["AQUIFER_CLUSTER_HEARTBEAT_SECONDS"] = "1"
			m.Env["AQUIFER_CLUSTER_INSTANCE_TTL_SECONDS"] = "5"
			m.Env["AQUIFER_REMOTE_IDEMPOTENCY_ENABLED"] = "true"
			// Generous timeouts: a Valkey that is only waiting for a CPU must not time out, or the nodes decide without it.
			m.Env["AQUIFER_CLUSTER_VALKEY_TIMEOUT_MS"] = "250"
			m.Env["AQUIFER_REMOTE_IDEMPOTENCY_TIMEOUT_MS"] = "250"
		},
	}
}

// instanceTTL must match AQUIFER_CLUSTER_INSTANCE_TTL_SECONDS above.
const instanceTTL = 5 * time.Second

func listOf(all []*member, text func(*member) string) string {
	list := make([]string, 0, len(all))
	for _, m := range all {
		list = append(list, text(m))
	}
	return strings.Join(list, ",")
}
