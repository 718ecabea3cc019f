package nodetest

import (
	"context"
	"net"
	"net/http"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aquifer-fleet/aquifer/cluster/gossip/gossiptest"
	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
)

// Fleet is a simulated network with its nodes, servers and clients. It lives in one synctest bubble and ends with its test.
type Fleet struct {
	Net *Network
	// Gossip is the simulated gossip network. Nodes use their machines' addresses on it.
	Gossip *gossiptest.Network

	t  testing.TB
	mu sync.Mutex // guards the fields below

	nodes      []*Node
	servers    []*Server
	transports []*http.Transport
}

// Run runs play with a new Fleet in a synctest bubble. Afterwards every node must become idle and stop with all its gauges at zero.
// play must use the t that it is given.
func Run(t *testing.T, play func(t *testing.T, f *Fleet)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		f := &Fleet{Net: NewNetwork(), Gossip: gossiptest.New(1), t: t}
		defer f.close()
		play(t, f)
		f.settle()
	})
}

// settle waits for every running node to finish its remaining work, unless the node has KeepsWork set.
func (f *Fleet) settle() {
	for _, n := range f.nodes {
		if !f.t.Failed() && n.Running() && !n.KeepsWork {
			n.WaitIdle()
		}
	}
}

// close stops everything.
func (f *Fleet) close() {
	for _, tr := range f.transports {
		tr.CloseIdleConnections()
	}
	for _, n := range f.nodes {
		n.close()
	}
	for _, s := range f.servers {
		s.Stop()
	}
}

// Node adds a node and starts it. The edit functions modify its configuration.
func (f *Fleet) Node(name string, edit ...func(*node.Config)) *Node {
	f.t.Helper()
	n := f.NewNode(name, edit...)
	n.Start()
	return n
}

// NewNode adds a node that is not running.
func (f *Fleet) NewNode(name string, edit ...func(*node.Config)) *Node {
	f.t.Helper()
	cfg, _, err := node.FromEnv([]string{
		"AQUIFER_NODE_ID=" + name, "AQUIFER_LISTEN=:80", "DB_PATH=/data/aquifer.db", "AQUIFER_PEBBLE_CACHE_MB=8",
		"AQUIFER_TRUSTED_NETWORKS=0.0.0.0/0,::/0", // every client runs on another machine
		"AQUIFER_MEMORY_LIMIT_MB=0",               // the limit would apply to the whole test process
	}, name)
	if err != nil {
		f.t.Fatal(err)
	}
	for _, e := range edit {
		e(&cfg)
	}
	n := &Node{Name: name, Machine: f.Net.Machine(name + ".test"), Disk: NewDisk(), fleet: f, cfg: cfg}
	n.client = f.Client(n, "client-of-"+name+".test")
	f.mu.Lock()
	defer f.mu.Unlock()
	f.nodes = append(f.nodes, n)
	return n
}

// Target adds a server at name:80.
func (f *Fleet) Target(name string) *Server {
	s := NewServer(f.Net.Machine(name), "80")
	return f.Add(s)
}

// Receiver adds a receiver at name:80.
func (f *Fleet) Receiver(name string) *Receiver { return &Receiver{f.Target(name)} }

// Add registers a server to be stopped with the fleet, and returns it.
func (f *Fleet) Add(s *Server) *Server {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.servers = append(f.servers, s)
	return s
}

// Client returns a client of node n that runs on the named machine.
func (f *Fleet) Client(n *Node, machine string) *client.Client {
	f.t.Helper()
	c, err := client.New(n.URL(), f.Transport(machine))
	if err != nil {
		f.t.Fatal(err)
	}
	return c
}

// Transport returns an HTTP transport that dials from the named machine.
func (f *Fleet) Transport(machine string) http.RoundTripper {
	m := f.Net.Machine(machine)
	tr := &http.Transport{
		MaxIdleConnsPerHost: 1000, DisableCompression: true,
		DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
			return m.Process().Dial(ctx, network, address)
		},
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.transports = append(f.transports, tr)
	return tr
}

// Until polls ok and fails the test if it does not return true within limit. The polling interval grows, so that hours of virtual
// time pass quickly.
func (f *Fleet) Until(limit time.Duration, what string, ok func() bool) {
	f.t.Helper()
	end := time.Now().Add(limit)
	for step := time.Millisecond; ; step = min(step*5/4+time.Millisecond, limit/200+time.Millisecond) {
		synctest.Wait()
		if ok() {
			return
		}
		left := time.Until(end)
		if left <= 0 {
			f.t.Fatalf("timed out after %v waiting for: %s", limit, what)
		}
		<-time.After(min(step, left))
	}
}
