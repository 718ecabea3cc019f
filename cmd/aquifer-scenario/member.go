package main

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/aquifer-fleet/aquifer/cmd/child"
	"github.com/aquifer-fleet/aquifer/cmd/internal/harness"
)

// member is a node that can be restarted on the same data. Each of its addresses has a proxy, so that no traffic bypasses the faults.
type member struct {
	id      endpoint
	path    string // of the program
	dir     string
	listen  string // the node's own API address
	bind    string // the node's own gossip address
	peers   string // the proxy that peers use for the API
	gossip  string // the proxy that peers use for gossip
	clients string // the proxy that clients use
	env     map[string]string
	http    *http.Client

	proxies []*tcpProxy
	udp     *udpProxy // nil until the testbed starts

	// mu guards proc, because scenarios restart the node while proxies look up callers.
	mu   sync.Mutex
	proc *child.Process // nil while it is down
}

// Timeouts for startup and graceful shutdown. The node's own shutdown timeout is set to 20 s.
const (
	startTimeout = time.Minute
	stopTimeout  = 30 * time.Second
)

func (m *member) data() string { return filepath.Join(m.dir, "db") }

func (m *member) config() string { return filepath.Join(m.dir, "config.yaml") }

// running returns the process; nil while there is none.
func (m *member) running() *child.Process {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.proc
}

// start starts the node, opens its proxies and waits until it is ready.
func (m *member) start(ctx context.Context) error {
	p, err := child.Start(child.Program{Name: string(m.id), Path: m.path, Dir: m.dir, Env: harness.Environ(m.env)})
	if err != nil {
		return err
	}
	m.mu.Lock()
	m.proc = p
	m.mu.Unlock()
	for _, d := range m.proxies {
		if err := d.open(); err != nil {
			return err
		}
	}
	return p.Await(ctx, startTimeout, func(ctx context.Context) bool { return getOK(ctx, m.http, "http://"+m.listen+"/ready") })
}

// kill kills the node with SIGKILL. It does nothing if the node is down.
func (m *member) kill() {
	if p := m.down(); p != nil {
		p.Kill()
		m.closeProxies()
	}
}

// terminate shuts the node down gracefully with SIGTERM.
func (m *member) terminate() error {
	p := m.running()
	if p == nil {
		return nil
	}
	// Close the proxies as soon as the node closes its own port, so that later connections are refused.
	var doors sync.WaitGroup
	doors.Go(func() {
		_ = p.Await(context.Background(), stopTimeout, func(ctx context.Context) bool { return !harness.Listens(ctx, m.listen) })
		m.closeProxies()
	})
	err := p.Terminate(stopTimeout)
	m.down()
	doors.Wait()
	return err
}

func (m *member) down() *child.Process {
	m.mu.Lock()
	defer m.mu.Unlock()
	p := m.proc
	m.proc = nil
	return p
}

func (m *member) closeProxies() {
	for _, d := range m.proxies {
		d.close()
	}
}

// freeze suspends the node with SIGSTOP, so that its ports stay open but it does not respond. thaw resumes it.
func (m *member) freeze() error { return m.signal(syscall.SIGSTOP) }
func (m *member) thaw() error   { return m.signal(syscall.SIGCONT) }

func (m *member) signal(s os.Signal) error {
	if p := m.running(); p != nil {
		return p.Signal(s)
	}
	return fmt.Errorf("%s is down", m.id)
}

// settings returns the node's environment, except for the provider's settings.
func (m *member) settings(durability string) map[string]string {
	env := map[string]string{
		"AQUIFER_LISTEN":                   m.listen,
		"DB_PATH":                          m.data(),
		"CONFIG_PATH":                      m.config(),
		"AQUIFER_LOG":                      "json",
		"AQUIFER_ATTEMPT_TIMEOUT_SECONDS":  "30",
		"AQUIFER_SHUTDOWN_QUIESCE_MS":      "1000",
		"AQUIFER_SHUTDOWN_TIMEOUT_SECONDS": "20",
		"AQUIFER_CLUSTER_ENABLED":          "true",
		"AQUIFER_CLUSTER_SELF_ID":          string(m.id),
		"AQUIFER_CLUSTER_SELF_ADDR":        "http://" + m.peers,
		"AQUIFER_PEER_SECRET":              "a secret of the chaos program",
	}
	if durability == durabilitySync {
		env["AQUIFER_PEBBLE_FLUSH_INTERVAL_MS"] = "0"
	}
	return env
}

// rates is a configuration whose limits are far above the load.
const rates = "defaults:\n  rps: 5000\n  max_concurrent: 256\n"

func (m *member) prepare() error {
	if err := os.MkdirAll(m.dir, 0o700); err != nil {
		return fmt.Errorf("directory of %s: %w", m.id, err)
	}
	return m.writeConfig(rates)
}

func (m *member) writeConfig(yaml string) error {
	if err := os.WriteFile(m.config(), []byte(yaml), 0o600); err != nil {
		return fmt.Errorf("configuration of %s: %w", m.id, err)
	}
	return nil
}

// standalone takes the place of a provider's name for nodes that form no cluster.
const standalone = "none"

// provider adds one membership provider's settings to a node's environment.
type provider func(m *member, all []*member, valkeyURL string)

func providers() map[string]provider {
	return map[string]provider{
		"static": func(m *member, all []*member, _ string) {
			m.env["AQUIFER_CLUSTER_MEMBERS"] = listOf(all, func(o *member) string { return string(o.id) + "=http://" + o.peers })
		},
		"gossip": func(m *member, all []*member, _ string) {
			m.env["AQUIFER_CLUSTER_GOSSIP_BIND"] = m.bind
			m.env["AQUIFER_CLUSTER_GOSSIP_ADVERTISE"] = m.gossip
			m.env["AQUIFER_CLUSTER_GOSSIP_KEY"] = "MDEyMzQ1Njc4OWFiY2RlZg=="
			m.env["AQUIFER_CLUSTER_JOIN"] = listOf(all, func(o *member) string { return o.gossip })
		},
		"valkey": func(m *member, _ []*member, url string) {
			m.env["AQUIFER_CLUSTER_VALKEY_URL"] = url
			m.env["AQUIFER_CLUSTER_HEARTBEAT_SECONDS"] = "1"
			m.env["AQUIFER_CLUSTER_INSTANCE_TTL_SECONDS"] = "5"
			m.env["AQUIFER_REMOTE_IDEMPOTENCY_ENABLED"] = "true"
			// Generous timeouts: a Valkey that is only waiting for a CPU must not time out, or the nodes decide without it.
			m.env["AQUIFER_CLUSTER_VALKEY_TIMEOUT_MS"] = "250"
			m.env["AQUIFER_REMOTE_IDEMPOTENCY_TIMEOUT_MS"] = "250"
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
