package members_test

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/handoff"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

const completed, failed = `"status":"completed"`, `"status":"failed"`

var unroutable = nodetest.Path{Unreachable: true}

func (c *cluster) setEgress(n *nodetest.Node, path nodetest.Path) {
	for _, s := range c.servers {
		c.Net.SetPath(n.Machine, s.Machine, path)
	}
}

// countHandoffs counts the batches from now on.
func (c *cluster) countHandoffs() *atomic.Int64 {
	var n atomic.Int64
	c.Net.Tap(func(t nodetest.Traffic) {
		if bytes.HasPrefix(t.Data, []byte("POST /internal/handoff ")) {
			n.Add(1)
		}
	})
	return &n
}

// withEachFault plays a test in a running cluster for each way to lose egress.
func withEachFault(t *testing.T, play func(t *testing.T, c *cluster, fault nodetest.Path)) {
	for name, fault := range map[string]nodetest.Path{"unroutable": unroutable, "blackholed": {Cut: true}} {
		t.Run(name, func(t *testing.T) {
			run(t, 3, func(t *testing.T, c *cluster) {
				c.start()
				play(t, c, fault)
			})
		})
	}
}

func TestUndeliverableJobsMoveInOrderWithTheirAttempts(t *testing.T) {
	withEachFault(t, func(t *testing.T, c *cluster, fault nodetest.Path) {
		sick, user := c.nodes[0], c.userOf(c.nodes[0])
		c.ok("POST", sick.URL()+"/targets/api.test/pause", "")
		c.setEgress(sick, fault)
		first := c.submit(user, "http://api.test/first", `,"max_retries":0`)
		for i := range 20 {
			c.submit(user, fmt.Sprint("http://api.test/", i), `,"order_key":"k","max_retries":0`)
		}
		c.ok("POST", sick.URL()+"/targets/api.test/resume", "")
		time.Sleep(10 * time.Second)
		c.expect(first, completed, `"error":"connect_`, `"number":2`)
		next := 0
		for _, r := range c.api.Requests() {
			if r.Path == fmt.Sprint("/", next) {
				next++
			}
		}
		if got := len(c.api.Requests()); got != 21 || next != 20 {
			t.Errorf("the target got %d requests, %d of them in order; want 21 and 20", got, next)
		}
	})
}

func TestUndeliverableWebhookMoves(t *testing.T) {
	withEachFault(t, func(t *testing.T, c *cluster, fault nodetest.Path) {
		c.Net.SetPath(c.nodes[0].Machine, c.hooks.Machine, fault)
		job := c.submit(c.userOf(c.nodes[0]), "http://api.test/", `,"webhook_url":"http://hooks.test/","webhook_max_retries":0`)
		time.Sleep(3 * time.Second)
		c.expect(job, `"state":"delivered","attempts":2`)
		if calls, hooks := len(c.api.Requests()), len(c.hooks.Requests()); calls != 1 || hooks != 1 {
			t.Errorf("%d calls and %d webhooks, want one each", calls, hooks)
		}
	})
}

func TestProxyCallFollowsItsMovedJob(t *testing.T) {
	withEachFault(t, func(t *testing.T, c *cluster, fault nodetest.Path) {
		c.setEgress(c.nodes[0], fault)
		c.api.Reply(nodetest.Text("done"))
		user, proxy := c.userOf(c.nodes[0]), c.nodes[1].URL()+"/proxy"
		got := c.prompt("POST", proxy, c.job(user, "http://api.test/", ""))
		if strings.Count(got, "event: queued") != 1 || !strings.Contains(got, "event: completed") {
			t.Errorf("the first call got %s", got)
		}
		if got := c.prompt("POST", proxy, c.job(user, "http://api.test/", "")); got != "done" {
			t.Errorf("the second call was not direct: %s", got)
		}
	})
}

func TestFirstCallOfARouteMoves(t *testing.T) {
	withEachFault(t, func(_ *testing.T, c *cluster, fault nodetest.Path) {
		for i, sick := range c.nodes { // one of them is the owner
			for _, path := range []string{":8088/", ":8089/", "/via/call/"} {
				c.setEgress(sick, unroutable) // closes the idle connections
				c.setEgress(sick, fault)
				time.Sleep(time.Millisecond)
				c.prompt("POST", c.nodes[(i+1)%3].URL()+path, "")
				c.prompt("POST", sick.URL()+path, "")
				c.setEgress(sick, nodetest.Path{})
				time.Sleep(4 * time.Second)
			}
		}
	})
}

func TestOneStalledConnectionProtectsTheCallsToOtherTargets(t *testing.T) {
	run(t, 2, func(t *testing.T, c *cluster) {
		c.start()
		user, proxy := c.userOf(c.nodes[0]), c.nodes[1].URL()+"/proxy"
		c.prompt("POST", proxy, c.job(user, "http://api.test/", ""))
		c.prompt("POST", proxy, c.job(user, "http://app1.test/", ""))
		c.setEgress(c.nodes[0], nodetest.Path{Cut: true})
		c.submit(user, "http://api.test/", "")
		time.Sleep(1500 * time.Millisecond)
		if got := c.prompt("POST", proxy, c.job(user, "http://app1.test/", "")); strings.Contains(got, "proxy_fallback") {
			t.Errorf("the call was not direct: %s", got)
		}
		c.setEgress(c.nodes[0], nodetest.Path{})
	})
}

func TestJobMovesOnceAndCanBeCancelled(t *testing.T) {
	run(t, 2, func(t *testing.T, c *cluster) {
		c.start()
		handoffs := c.countHandoffs()
		c.api.Reply(nodetest.Status(500))
		c.setEgress(c.nodes[0], unroutable)
		job := c.submit(c.userOf(c.nodes[0]), "http://api.test/", `,"max_retries":20`)
		time.Sleep(2 * time.Second)
		c.setEgress(c.nodes[0], nodetest.Path{})
		c.setEgress(c.nodes[1], unroutable)
		time.Sleep(15 * time.Second)
		c.ok("POST", strings.Replace(job, "node-1", "node-0", 1)+"/cancel", "")
		if got := handoffs.Load(); got != 1 {
			t.Errorf("%d handoffs, want 1", got)
		}
	})
}

func TestMoveWithALostResponseRunsTheJobOnce(t *testing.T) {
	run(t, 2, func(t *testing.T, c *cluster) {
		c.start()
		sick, peer := c.nodes[0], c.nodes[1]
		lose := sync.OnceFunc(func() { c.Net.SetPath(sick.Machine, peer.Machine, unroutable) })
		var offered atomic.Bool // other exchanges use CBOR too
		c.Net.Tap(func(t nodetest.Traffic) {
			offered.CompareAndSwap(false, bytes.Contains(t.Data, []byte(handoff.Path)))
			if offered.Load() && t.Answer && bytes.Contains(t.Data, []byte("application/cbor")) {
				lose()
			}
		})
		c.setEgress(sick, unroutable)
		c.submit(c.userOf(sick), "http://api.test/", "")
		const inDoubt = "aquifer_handoff_jobs_in_doubt"
		c.Until(5*time.Second, "a job in doubt", func() bool { return sick.Gauge(inDoubt) == 1 })
		c.setEgress(sick, nodetest.Path{})
		c.Net.SetPath(sick.Machine, peer.Machine, nodetest.Path{})
		time.Sleep(10 * time.Second)
		if got := len(c.api.Requests()); got != 1 || sick.Gauge(inDoubt) != 0 {
			t.Errorf("%d requests and %v jobs in doubt, want 1 and 0", got, sick.Gauge(inDoubt))
		}
	})
}

func TestBacklogMovesInOrderToThePeerWithEgress(t *testing.T) {
	run(t, 3, func(t *testing.T, c *cluster) {
		c.start()
		const jobs = 600 // more than a batch, and than a queue keeps in memory
		sick, user := c.nodes[0], c.userOf(c.nodes[0])
		c.ok("POST", sick.URL()+"/targets/api.test/pause", "")
		for i := range jobs {
			c.submit(user, fmt.Sprintf("http://api.test/%03d", i), "")
		}
		c.setEgress(sick, unroutable)
		c.setEgress(c.nodes[1], unroutable)
		c.ok("POST", sick.URL()+"/targets/api.test/resume", "")
		c.Until(30*time.Second, "all jobs", func() bool { return len(c.api.Requests()) == jobs })
		untried := slices.DeleteFunc(c.api.Requests(), func(r nodetest.Request) bool { return r.Header.Get("X-Aqueduct-Attempt") != "1" })
		if len(untried) < jobs/2 || !slices.IsSortedFunc(untried, func(a, b nodetest.Request) int { return strings.Compare(a.Path, b.Path) }) {
			t.Errorf("the %d jobs without a failed attempt are too few or out of order", len(untried))
		}
	})
}

func TestWorkThatMustStay(t *testing.T) {
	run(t, 2, func(t *testing.T, c *cluster) {
		sick := c.nodes[0]
		local := c.Add(nodetest.NewServer(c.Net.MachineAt("localhost", "127.0.0.1"), "80"))
		c.Add(nodetest.NewServer(c.Net.MachineAt("private.test", "10.0.0.1"), "80"))
		c.Target("down.test").Stop()
		c.servers = append(c.servers, local)
		sick.Configure(func(c *node.Config) { c.Egress, c.EgressAllow = "public", []string{"localhost", "127.0.0.1"} })
		c.start()
		handoffs, user := c.countHandoffs(), c.userOf(sick)
		c.setEgress(sick, unroutable)
		paused := c.submit(user, "http://api.test/", "")
		time.Sleep(time.Millisecond)
		c.ok("POST", sick.URL()+"/targets/api.test/pause", "")
		for _, host := range []string{"localhost", "127.0.0.1", "private.test", "down.test"} {
			job := c.submit(user, "http://"+host, `,"max_retries":1`)
			time.Sleep(4 * time.Second)
			c.expect(job, failed)
		}
		if got := handoffs.Load(); got != 0 {
			t.Errorf("%d handoffs, want none", got)
		}
		c.ok("POST", paused+"/cancel", "")
	})
}
