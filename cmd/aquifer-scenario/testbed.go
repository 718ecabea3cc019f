package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/netip"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/testkit/port"
)

// setup holds the parameters of a testbed.
type setup struct {
	node        string // path of the program
	dir         string
	provider    string
	durability  string
	size        int // total nodes, including those that start later
	env         map[string]string
	times       times
	sharedRPS   int               // the target's shared rate limit; 0 means none
	replication *replicationSetup // nil in the scenarios without replication
}

// testbed is a cluster together with its network, sinks, Valkey and load generator. Only the scenario's goroutine changes it.
type testbed struct {
	setup

	net         *network
	callers     *callers
	ledger      *ledger
	sinks       *sinks
	valkey      *valkeyServer
	replica     *valkeyServer   // Valkey's own replica; nil unless the scenario fails over
	shards      []*valkeyServer // of a Valkey Cluster; nil unless the scenario reshards
	members     []*member
	balancer    *balancer
	http        *http.Client
	sinkProxies []*tcpProxy // proxies of the target and the receiver
	load        load

	noticed  time.Duration // the longest time that the cluster took to detect a dead node
	unmet    []string      // the expectations of a scripted scenario that failed
	observed []string      // its measurements that failed no expectation

	// mu guards disturbed, which is read while the scenario runs. Concurrent steps also hold it to add to unmet and observed.
	mu        sync.Mutex
	disturbed []disturbance
}

// newTestbed prepares a testbed. It starts only the sinks.
func newTestbed(s setup) (w *testbed, err error) {
	w = &testbed{setup: s, net: newNetwork(), ledger: newLedger()}
	w.callers = &callers{processes: w.processes}
	w.http = &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 64, IdleConnTimeout: 10 * time.Second}}
	w.balancer = newBalancer(w.http)
	w.valkey, err = newValkeyServer(s.dir)
	if err != nil {
		return nil, err
	}
	targetAddr, receiverAddr, err := port.Pair()
	if err != nil {
		return nil, err
	}
	at := make(map[endpoint]string) // the proxies' addresses
	for service, addr := range map[endpoint]string{target: targetAddr, receiver: receiverAddr, valkey: w.valkey.Addr} {
		at[service], err = port.Take()
		if err != nil {
			return nil, err
		}
		proxy := w.newProxy(service, at[service], addr, w.callers.of)
		if service == valkey {
			w.valkey.proxy = proxy
		} else {
			w.sinkProxies = append(w.sinkProxies, proxy)
		}
	}
	w.sinks, err = newSinks(w.ledger, targetAddr, receiverAddr)
	if err != nil {
		return nil, err
	}
	for i := range s.size {
		m, err := w.newMember(endpoint(fmt.Sprintf("n%d", i+1)))
		if err != nil {
			return nil, errors.Join(err, w.close())
		}
		w.members = append(w.members, m)
		w.balancer.add(backend{node: m.id, url: "http://" + m.clients})
	}
	for _, m := range w.members {
		w.configure(m, "valkey://"+at[valkey])
	}
	if err := w.shareLimit(at[target]); err != nil {
		return nil, errors.Join(err, w.close())
	}
	w.load = load{
		allDemand: new(atomic.Bool),
		target:    "http://" + at[target], receiver: "http://" + at[receiver],
		balancer: w.balancer, http: w.http, ledger: w.ledger,
		// Each rejection pauses its tenant, which would keep a few tenants far below the limit under test.
		noBusy: w.sharedRPS > 0,
	}
	if s.replication != nil {
		w.useReplication()
	}
	return w, nil
}

func (w *testbed) newProxy(to endpoint, addr, behind string, who func(net.Conn) (endpoint, bool)) *tcpProxy {
	return &tcpProxy{to: to, addr: addr, backend: behind, net: w.net, identify: who}
}

func (w *testbed) newMember(id endpoint) (*member, error) {
	m, err := newMember(id, w.node, w.dir)
	if err != nil {
		return nil, err
	}
	for _, addr := range []*string{&m.peers, &m.gossip, &m.bind, &m.clients} {
		*addr, err = port.Take()
		if err != nil {
			return nil, err
		}
	}
	m.proxies = []*tcpProxy{
		w.newProxy(id, m.peers, m.Addr, w.callers.of),
		w.newProxy(id, m.gossip, m.bind, w.callers.of),
		w.newProxy(id, m.clients, m.Addr, always(client)),
	}
	return m, nil
}

// startUDPProxy starts the proxy for a node's gossip packets.
func (w *testbed) startUDPProxy(m *member) error {
	behind, err := netip.ParseAddrPort(m.bind)
	if err != nil {
		return err
	}
	m.udp, err = newUDPProxy(&udpProxy{backend: behind, to: m.id, net: w.net, identify: w.packetSender}, m.gossip)
	return err
}

// configure sets a node's environment.
func (w *testbed) configure(m *member, valkeyURL string) {
	m.setDefaults(w.durability)
	m.Env["AQUIFER_VALKEY_URL"] = valkeyURL
	if w.replication != nil {
		maps.Copy(m.Env, w.replication.settings())
	}
	if w.provider == standalone {
		m.Env["AQUIFER_CLUSTER_ENABLED"], m.Env["AQUIFER_NODE_ID"] = "false", string(m.id)
		delete(m.Env, "AQUIFER_TAKEOVER_SECONDS")
	} else {
		m.Env["AQUIFER_CLUSTER_PROVIDER"] = w.provider
		providers()[w.provider](m, w.members, valkeyURL)
	}
	maps.Copy(m.Env, w.env)
}

// processes returns the process IDs of the running nodes.
func (w *testbed) processes() map[endpoint]int {
	ids := make(map[endpoint]int)
	for _, m := range w.members {
		if p := m.Process(); p != nil {
			ids[m.id] = p.ID()
		}
	}
	return ids
}

// packetSender returns the node that sent a packet from the given address.
func (w *testbed) packetSender(from netip.AddrPort) (endpoint, bool) {
	for _, m := range w.members {
		if m.bind == from.String() {
			return m.id, true
		}
	}
	return "", false
}

// start starts the proxies, Valkey and the given number of nodes.
func (w *testbed) start(ctx context.Context, nodes int) error {
	for _, d := range w.sinkProxies {
		if err := d.open(); err != nil {
			return err
		}
	}
	for _, m := range w.members {
		if err := w.startUDPProxy(m); err != nil {
			return err
		}
	}
	return inOrder(w.valkey.start, w.startReplica, startAll(w.members[:nodes]...))(ctx)
}

// startAll starts nodes concurrently, because each may wait for the others before it is ready.
func startAll(list ...*member) step {
	var starts []step
	for _, m := range list {
		starts = append(starts, m.start)
	}
	return together(starts...)
}

// up returns the running nodes.
func (w *testbed) up() []*member {
	return slices.DeleteFunc(slices.Clone(w.members), func(m *member) bool { return m.Process() == nil })
}

// close stops everything in the testbed.
func (w *testbed) close() error {
	for _, m := range w.members {
		m.kill()
		if m.udp != nil {
			m.udp.close()
		}
	}
	w.killValkeys()
	for _, d := range w.sinkProxies {
		d.close()
	}
	w.net.heal(context.Background())
	w.http.CloseIdleConnections()
	return w.sinks.close()
}

// destroy deletes the node's data.
func (m *member) destroy() error {
	if err := os.RemoveAll(m.Data()); err != nil {
		return fmt.Errorf("volume of %s: %w", m.id, err)
	}
	return nil
}
