// Package members_test checks whole clusters in which a node starts, loses its egress, or meets members of another cluster.
package members_test

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

const configFile = `
upstreams:
  api.test: {rps: 100, max_concurrent: 1}
routes:
  site: {urls: ["http://app1.test", "http://app2.test"], listen: ":8088", anonymous: true, max_concurrent: 30}
  single: {url: "http://app1.test", listen: ":8089", anonymous: true}
  call: {url: "http://app2.test"}
`

type cluster struct {
	*nodetest.Fleet
	t       *testing.T
	http    http.Client
	nodes   []*nodetest.Node
	api     *nodetest.Server
	hooks   *nodetest.Receiver
	servers []*nodetest.Server
	keys    int
}

// run plays a test with a gossip cluster whose nodes have not started.
func run(t *testing.T, size int, play func(t *testing.T, c *cluster)) {
	path := filepath.Join(t.TempDir(), "aquifer.yml")
	if err := os.WriteFile(path, []byte(configFile), 0o600); err != nil {
		t.Fatal(err)
	}
	nodetest.Run(t, func(t *testing.T, f *nodetest.Fleet) {
		c := &cluster{Fleet: f, t: t, api: f.Target("api.test"), hooks: f.Receiver("hooks.test")}
		c.http = http.Client{Transport: f.Transport("client.test"), Timeout: time.Minute}
		c.servers = []*nodetest.Server{c.api, c.hooks.Server, f.Target("app1.test"), f.Target("app2.test")}
		var seeds []string
		for i := range size {
			c.nodes = append(c.nodes, f.NewNode(fmt.Sprint("node-", i)))
			seeds = append(seeds, c.nodes[i].Machine.Addr().String()+":7946")
		}
		for i, n := range c.nodes {
			cfg, _, err := node.FromEnv([]string{
				"DB_PATH=/data/aquifer.db", "CONFIG_PATH=" + path, "AQUIFER_NODE_ID=" + n.Name, "AQUIFER_LISTEN=:80",
				"AQUIFER_TRUSTED_NETWORKS=0.0.0.0/0",
				"AQUIFER_PEBBLE_CACHE_MB=8", "AQUIFER_MEMORY_LIMIT_MB=0", "AQUIFER_PEER_SECRET=the secret of this cluster",
				"AQUIFER_CLUSTER_ENABLED=true", "AQUIFER_CLUSTER_PROVIDER=gossip", "AQUIFER_CLUSTER_SELF_ADDR=" + n.URL(),
				"AQUIFER_CLUSTER_JOIN=" + strings.Join(seeds, ","), "AQUIFER_CLUSTER_GOSSIP_ADVERTISE=" + seeds[i],
			}, n.Name)
			if err != nil {
				t.Fatal(err)
			}
			n.Configure(func(c *node.Config) { *c = cfg })
		}
		play(t, c)
	})
}

// start starts all nodes, and waits until they have their shares.
func (c *cluster) start() {
	for _, n := range c.nodes {
		n.Start()
	}
	time.Sleep(10100 * time.Millisecond) // between two rounds of their timers
}

// ok returns the body of a response that must be a success.
func (c *cluster) ok(method, url, body string) string {
	c.t.Helper()
	r, _ := http.NewRequest(method, url, strings.NewReader(body))
	resp, err := c.http.Do(r)
	if err != nil {
		c.t.Fatal(err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode/100 != 2 {
		c.t.Fatalf("%s %s: %d %s %v", method, url, resp.StatusCode, text, err)
	}
	return string(text)
}

// prompt is ok for a response that must also end within 2 s.
func (c *cluster) prompt(method, url, body string) string {
	c.t.Helper()
	began := time.Now()
	text := c.ok(method, url, body)
	if took := time.Since(began); took > 2*time.Second {
		c.t.Errorf("%s %s took %v: %s", method, url, took, text)
	}
	return text
}

// userOf returns a user whom n owns.
func (c *cluster) userOf(n *nodetest.Node) string {
	for i := 0; ; i++ {
		user := fmt.Sprint("user", i)
		if strings.Contains(c.ok("GET", n.URL()+"/cluster/owner?user_id="+user, ""), `"local":true`) {
			return user
		}
	}
}

// job returns a new job. more is empty, or further fields after a comma.
func (c *cluster) job(user, url, more string) string {
	c.keys++
	return fmt.Sprintf(`{"user_id":%q,"idempotent_key":"%d","method":"POST","url":%q%s}`, user, c.keys, url, more)
}

// submit sends a job to the last node, and returns its URL there.
func (c *cluster) submit(user, url, more string) string {
	c.t.Helper()
	jobs := c.nodes[len(c.nodes)-1].URL() + "/jobs"
	var receipt struct {
		ID string `json:"job_id"`
	}
	json.Unmarshal([]byte(c.prompt("POST", jobs, c.job(user, url, more))), &receipt)
	return jobs + "/" + receipt.ID
}

// expect checks that a job's JSON contains each part.
func (c *cluster) expect(jobURL string, parts ...string) {
	c.t.Helper()
	text := c.ok("GET", jobURL, "")
	for _, part := range parts {
		if !strings.Contains(text, part) {
			c.t.Errorf("the job lacks %s: %s", part, text)
		}
	}
}
