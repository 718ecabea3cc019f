package fleet_test

import (
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// displaced is a pair of nodes that send one job a second each. The holder gets the owner's work when that restarts.
type displaced struct {
	*fixture.Cluster
	holder, owner *nodetest.Node
	user          string
}

func runDisplaced(t *testing.T, scene func(*testing.T, displaced), edit ...func(*node.Config)) {
	fixture.RunCluster(t, "static", 2, func(t *testing.T, r *fixture.Cluster) {
		for _, n := range r.Nodes {
			n.KeepsWork = true
		}
		scene(t, displaced{r, r.Nodes[0], r.Nodes[1], r.TenantOf(r.Nodes[1])})
	}, append([]func(*node.Config){fixture.Takes(1, 1)}, edit...)...)
}

func (d displaced) submit(jobs int, edit ...func(*client.Submission)) (lastID string) {
	for i := range jobs {
		lastID = d.Submit(append([]func(*client.Submission){fixture.Labelled(d.user, i), fixture.NoWebhook}, edit...)...)
	}
	return lastID
}

func (d displaced) restartOwner() {
	d.owner.Stop()
	time.Sleep(3 * time.Second)
	d.owner.Start()
}

func workAt(n *nodetest.Node) float64 {
	return n.Gauge("aquifer_queue_backlog") + n.Gauge("aquifer_delayed_jobs")
}

func (d displaced) wantAllAt(n *nodetest.Node, after time.Duration) {
	d.T.Helper()
	time.Sleep(after)
	if got, all := workAt(n), workAt(d.holder)+workAt(d.owner); got != all || all == 0 {
		d.T.Fatalf("%s has %v of %v jobs, want all", n.Name, got, all)
	}
}

func TestBacklogReturnsToItsOwnerInOrder(t *testing.T) {
	runDisplaced(t, func(t *testing.T, d displaced) {
		last := d.submit(120, func(s *client.Submission) { s.Body = slices.Repeat([]byte("x"), 100_000) }) // many batches
		d.restartOwner()
		stream := d.Open(last)
		d.Net.SetPath(d.holder.Machine, d.owner.Machine, nodetest.Path{Latency: 100 * time.Millisecond})
		d.wantAllAt(d.holder, 25*time.Second)
		d.wantAllAt(d.owner, 30*time.Second)
		if events := stream.Rest(); events[len(events)-1].Name != "completed" {
			t.Errorf("the stream had the events %s", fixture.EventNames(events))
		}
		var order []int
		for _, q := range d.Target.Requests() {
			n, _ := strconv.Atoi(q.Header.Get("X-N"))
			order = append(order, n)
		}
		if len(order) != 120 || !slices.IsSorted(order) {
			t.Errorf("the jobs ran in the order %v", order)
		}
	})
}

func TestBacklogReturnsOnlyToAMuchShorterQueue(t *testing.T) {
	for newer, returns := range map[int]bool{5: true, 100: false, 300: false} {
		runDisplaced(t, func(t *testing.T, d displaced) {
			d.submit(150)
			d.restartOwner()
			time.Sleep(5 * time.Second)
			for i := range newer {
				d.Submit(fixture.Labelled(d.user, 1000+i), fixture.NoWebhook)
			}
			time.Sleep(time.Minute)
			if left := workAt(d.holder); (left == 0) != returns {
				t.Errorf("with %d newer jobs at the owner, %v older ones have stayed", newer, left)
			}
		})
	}
}

func TestWhichWorkReturnsToItsOwner(t *testing.T) {
	tomorrow, loopback := fixture.DelayedBy(24*time.Hour), fixture.To("http://localhost:9000/")
	for name, tt := range map[string]struct {
		before, whileAway func(displaced)
		returns           bool
	}{
		"delayed":       {returns: true, before: func(d displaced) { d.submit(3, tomorrow) }},
		"short backlog": {before: func(d displaced) { d.submit(70) }},
		"order key": {returns: true, before: func(d displaced) {
			d.submit(3, tomorrow, func(s *client.Submission) { s.OrderKey = "k" })
		}},
		"paused everywhere": {returns: true, before: func(d displaced) {
			d.Override(http.MethodPost, "/targets/target.test/pause?scope=region", "")
			d.submit(3)
		}},
		"paused here": {whileAway: func(d displaced) {
			d.Override(http.MethodPost, "/targets/target.test/pause", "")
			d.submit(3)
		}},
		"limited here": {whileAway: func(d displaced) {
			d.Override(http.MethodPut, "/targets/target.test/limits", `{"rps":0.01}`)
			d.submit(5)
		}},
		"unreachable": {whileAway: func(d displaced) {
			d.Net.SetPath(d.owner.Machine, d.Target.Machine, nodetest.Path{Unreachable: true})
			d.submit(3, tomorrow)
		}},
		"no room": {whileAway: func(d displaced) {
			d.owner.Configure(func(c *node.Config) { c.Pacing.MaxPendingPerUpstream = 50 })
			d.submit(120)
		}},
		"other domains": {whileAway: func(d displaced) {
			d.owner.Configure(func(c *node.Config) { c.AllowedURLDomains = []string{"allowed.test"} })
			d.submit(3, tomorrow)
		}},
		"long order key": {returns: true, before: func(d displaced) { d.submit(150, func(s *client.Submission) { s.OrderKey = "k" }) }},
		"control plane": {whileAway: func(d displaced) {
			d.owner.Configure(func(c *node.Config) { c.Registry.URL, c.Registry.ReservedFor = d.Receiver.URL("/"), "ada" })
			d.submit(3, tomorrow)
		}},
		"the owner's loopback":  {returns: true, before: func(d displaced) { d.submit(3, tomorrow, loopback) }},
		"the holder's loopback": {whileAway: func(d displaced) { d.submit(3, tomorrow, loopback) }},
		"the holder's receiver": {whileAway: func(d displaced) {
			d.submit(3, tomorrow, func(s *client.Submission) { s.WebhookURL = "http://localhost:9000/" })
		}},
	} {
		t.Run(name, func(t *testing.T) {
			runDisplaced(t, func(_ *testing.T, d displaced) {
				if tt.before != nil {
					tt.before(d)
				}
				if d.owner.Stop(); tt.whileAway != nil {
					tt.whileAway(d)
				}
				time.Sleep(3 * time.Second)
				d.owner.Start()
				d.wantAllAt(map[bool]*nodetest.Node{true: d.owner, false: d.holder}[tt.returns], 45*time.Second)
			})
		})
	}
}

func TestFlappingMemberGetsWorkOnlyOnce(t *testing.T) {
	runDisplaced(t, func(_ *testing.T, d displaced) {
		d.submit(3, fixture.DelayedBy(time.Hour))
		d.restartOwner()
		d.wantAllAt(d.owner, 45*time.Second)
		for range 2 {
			d.restartOwner()
			d.wantAllAt(d.holder, 45*time.Second)
		}
		d.wantAllAt(d.owner, time.Minute)
	})
}

func TestListMissesNoJobThatReturns(t *testing.T) {
	fixture.RunCluster(t, "static", 3, func(t *testing.T, r *fixture.Cluster) {
		holder, owner, user := r.Nodes[1], r.Nodes[2], ""
		holder.KeepsWork, owner.KeepsWork = true, true
		var candidates []string
		for i := range 50 {
			if o, _ := owner.Client().Owner(t.Context(), fmt.Sprint("user-", i)); o.Local {
				candidates = append(candidates, fmt.Sprint("user-", i))
			}
		}
		owner.Stop()
		for r.Node.KeepsWork = true; workAt(holder) == 0; candidates = candidates[1:] {
			user = candidates[0]
			r.Submit(fixture.User(user), fixture.DelayedBy(time.Hour))
		}
		owner.Start()
		time.Sleep(25 * time.Second)
		r.Net.SetPath(r.Node.Machine, holder.Machine, nodetest.Path{Latency: 200 * time.Millisecond})
		var lists []*fixture.ViaCall
		for range 100 {
			lists = append(lists, r.StartCallTo(http.MethodGet, r.Node.URL()+"/jobs?scope=cluster&user_id="+user, nil))
			time.Sleep(100 * time.Millisecond)
		}
		for _, list := range lists {
			list.Want(t, http.StatusOK, "job_id")
		}
		if workAt(holder) != 0 {
			t.Error("the job has not returned")
		}
	})
}

func TestHandoffSendsAnOrderKeysJobsBeforeTomorrows(t *testing.T) {
	runDisplaced(t, func(t *testing.T, d displaced) {
		d.submit(10, fixture.DelayedBy(24*time.Hour), func(s *client.Submission) { s.Body = slices.Repeat([]byte("x"), 600_000) }) // a batch each
		d.submit(3, fixture.DelayedBy(time.Second), func(s *client.Submission) { s.OrderKey = "k" })
		d.Net.SetPath(d.holder.Machine, d.owner.Machine, nodetest.Path{Latency: 100 * time.Millisecond})
		d.owner.Leave()
		for workAt(d.holder) == 0 {
			time.Sleep(20 * time.Millisecond)
		}
		if first := workAt(d.holder) + float64(d.Calls()); first < 4 {
			t.Errorf("the first batch had %v jobs, want the three that are due and one more", first)
		}
		d.owner.Left(time.Now())
	})
}
