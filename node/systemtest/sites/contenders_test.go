package sites

import (
	"fmt"
	"net/http"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

// contender starts what stands between a site's clients and its service. It returns the base URLs for the clients.
type contender func(t *testing.T, f *nodetest.Fleet, s *site) []string

func direct(*testing.T, *nodetest.Fleet, *site) []string { return []string{"http://" + serviceAddress} }

// fifo is like HAProxy with abortonclose and a maxconn of the service's workers. A hang-up removes a waiting request or frees its slot.
func fifo(t *testing.T, f *nodetest.Fleet, s *site) []string {
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: serviceAddress})
	proxy.Transport = f.Transport("fifo.test")
	proxy.ErrorHandler = func(w http.ResponseWriter, _ *http.Request, _ error) { w.WriteHeader(http.StatusBadGateway) }
	slots := make(chan struct{}, s.capacity[worker])
	queue := func(w http.ResponseWriter, r *http.Request) {
		withSlot(r.Context(), slots, func() { proxy.ServeHTTP(w, r) })
	}
	serve(t, f.Net.Machine("fifo.test"), &http.Server{Handler: http.HandlerFunc(queue)})
	return []string{"http://fifo.test"}
}

// aquifer returns a contender with one node or a cluster. The nodes have the route of aquifer proxy, with no limit.
func aquifer(size int) contender {
	return func(t *testing.T, f *nodetest.Fleet, s *site) (urls []string) {
		cfg := loadConfig(t, s)
		var nodes []*nodetest.Node
		for i := range size {
			n := f.NewNode(fmt.Sprint("node-", i), func(c *node.Config) { c.Routes, c.Targets = cfg.Routes, cfg.Targets })
			nodes = append(nodes, n)
			urls = append(urls, n.URL()+":8088")
		}
		if size == 1 {
			nodes[0].Start()
		} else {
			startCluster(t, f, nodes)
		}
		return urls
	}
}

// loadConfig reads the route from a file, so that it gets the same defaults as an operator's.
func loadConfig(t *testing.T, s *site) node.Config {
	route := `urls: ["http://` + serviceAddress + `:80"], listen: ":8088"`
	if s.singleURL {
		route = `url: "http://` + serviceAddress + `:80", listen: ":8088"`
	}
	if s.cdn {
		route += ", trusted_proxies: [" + cdnAddress + "]"
	}
	path := filepath.Join(t.TempDir(), "aquifer.yaml")
	if err := os.WriteFile(path, []byte("routes: {proxy: {"+route+"}}"), 0o600); err != nil {
		t.Fatal(err)
	}
	cfg, _, err := node.FromEnv([]string{"CONFIG_PATH=" + path}, "node")
	if err != nil {
		t.Fatal(err)
	}
	return cfg
}

// startCluster returns once every node is ready and lists all members.
func startCluster(t *testing.T, f *nodetest.Fleet, nodes []*nodetest.Node) {
	gossipAddress := func(n *nodetest.Node) string { return n.Machine.Addr().String() + ":7946" }
	for _, n := range nodes {
		n.Configure(func(c *node.Config) {
			c.Cluster.Enabled, c.Cluster.Provider = true, "gossip"
			c.Cluster.SelfID, c.Cluster.SelfAddr = n.Name, n.URL()
			c.Cluster.PeerSecret = []string{"a secret of the peers"}
			c.Cluster.GossipAdvertise = gossipAddress(n)
			c.Cluster.Join = []string{gossipAddress(nodes[0]), gossipAddress(nodes[1])}
		})
		n.Start()
	}
	for _, n := range nodes {
		f.Until(time.Minute, n.Name+" has joined the cluster", func() bool {
			return n.Client().Ready(t.Context()) == nil && int(n.Gauge("aquifer_cluster_sharers")) == len(nodes)
		})
	}
}
