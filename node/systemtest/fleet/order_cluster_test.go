package fleet_test

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

var orderSeeds = flag.Uint64("order-seeds", 2, "the number of seeds that TestOrderHoldsThroughClusterFaults runs")

// sendOrdered submits job number i of an order key to a node. It returns the status, or 0 without a response.
func sendOrdered(r *fixture.Cluster, via http.RoundTripper, n *nodetest.Node, key string, i int, asCall bool) int {
	label := fmt.Sprint(key, "/", i)
	path, body := "/jobs", fmt.Sprintf(`{"user_id":%q,"method":"POST","url":%q,"body":%q,"max_retries":50}`, key, r.Target.URL("/work"), label)
	if asCall {
		path, body = "/via/api/work", label
	}
	req, _ := http.NewRequestWithContext(r.T.Context(), http.MethodPost, n.URL()+path, strings.NewReader(body))
	req.Header = http.Header{
		"X-Aqueduct-Order-Key": {key}, "X-Aqueduct-User-Id": {key}, "Idempotency-Key": {label}, "Prefer": {"respond-async"},
		"Content-Type": {"application/json"},
	}
	resp, err := (&http.Client{Transport: via, Timeout: 15 * time.Second}).Do(req)
	if err != nil {
		return 0
	}
	_ = resp.Body.Close()
	return resp.StatusCode
}

// arrivals returns the numbers of an order key's jobs as they reached the target, without the repeats of the current job.
func arrivals(r *fixture.Cluster, key string) (numbers []int) {
	for _, q := range r.Target.Requests() {
		if text, ok := strings.CutPrefix(string(q.Body), key+"/"); ok {
			i, _ := strconv.Atoi(text)
			numbers = append(numbers, i)
		}
	}
	return slices.Compact(numbers)
}

// ownedRoute adds a route whose calls go to the route's owner instead of the user's.
func ownedRoute(c *node.Config) {
	c.Routes = map[string]node.Route{"api": {Backends: []node.Backend{{URL: "http://target.test"}}}}
}

// disturb injects one random fault, and returns once all nodes run again.
func disturb(r *fixture.Cluster, rng *rand.Rand) {
	upTo := func(d time.Duration) { time.Sleep(time.Duration(rng.Int64N(int64(d)))) }
	nodes := slices.Clone(r.Nodes)
	rng.Shuffle(len(nodes), func(i, j int) { nodes[i], nodes[j] = nodes[j], nodes[i] })
	for _, n := range nodes { // a node that has started alone may have no peer to hand off to
		n.KeepsWork = true
	}
	defer func() {
		for _, n := range nodes {
			n.KeepsWork = false
		}
	}()
	kind := rng.IntN(6)
	r.T.Logf("%s: fault %d at %s", time.Now().Format(time.TimeOnly), kind, nodes[0].Name)
	switch kind {
	case 0:
		nodes[0].Stop()
	case 1:
		nodes[0].Kill(nodetest.ProcessDeath)
	case 2:
		nodes[0].Kill(nodetest.PowerCut)
	case 3: // a peer dies during a handoff
		nodes[0].Leave()
		upTo(time.Second)
		nodes[1].Kill(nodetest.ProcessDeath)
		nodes[0].Left(time.Now())
	case 4:
		nodes[0].Stop()
		nodes[1].Stop()
	case 5:
		for _, n := range nodes {
			n.Kill(nodetest.ProcessDeath)
		}
	}
	for _, n := range nodes {
		if !n.Running() {
			upTo(12 * time.Second)
			n.Start()
		}
	}
	r.Until(time.Minute, "all nodes are ready", func() bool {
		return !slices.ContainsFunc(nodes, func(n *nodetest.Node) bool { return n.Client().Ready(r.T.Context()) != nil })
	})
	time.Sleep(time.Second)
	upTo(4 * time.Second)
}

// Each order key mixes jobs and calls, which have different owners, so it is on several nodes whenever a fault strikes.
func TestOrderHoldsThroughClusterFaults(t *testing.T) {
	const keys, jobs, faults = 4, 30, 4
	for seed := range *orderSeeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			fixture.RunCluster(t, []string{"static", "gossip"}[seed%2], 3+int(seed/2%2), func(t *testing.T, r *fixture.Cluster) {
				r.Target.Answer(func(q nodetest.Request) nodetest.Reply {
					if q.N%10 == 0 {
						return nodetest.Status(503).With("Retry-After", "1")
					}
					return nodetest.Text("done").Late(time.Duration(q.N%4) * 600 * time.Millisecond)
				})
				var clients sync.WaitGroup
				via, end := r.Transport("clients.test"), time.Now().Add(10*time.Minute)
				for k := range uint64(keys) {
					clients.Go(func() {
						rng := rand.New(rand.NewPCG(seed, k))
						for i := 0; i < jobs && time.Now().Before(end); time.Sleep(time.Duration(rng.IntN(1000)) * time.Millisecond) {
							if sendOrdered(r, via, r.Nodes[rng.IntN(len(r.Nodes))], fmt.Sprint("key-", k), i, i%5 > 2)/100 == 2 {
								i++
							}
						}
					})
				}
				time.Sleep(5 * time.Second)
				rng := rand.New(rand.NewPCG(seed, keys))
				for range faults {
					disturb(r, rng)
				}
				clients.Wait()
				for k := range keys {
					key := fmt.Sprint("key-", k)
					r.Until(3*time.Minute, key+" has finished", func() bool { return slices.Contains(arrivals(r, key), jobs-1) })
					if got := arrivals(r, key); len(got) != jobs || !slices.IsSorted(got) {
						t.Errorf("%s arrived as %v", key, got)
					}
				}
			}, ownedRoute)
		})
	}
}

// holdKey starts a job of an order key that stays unfinished, and returns its node and another.
func holdKey(r *fixture.Cluster, via http.RoundTripper, key string) (holder, other *nodetest.Node) {
	r.Target.Reply(nodetest.Status(503).With("Retry-After", "30"), nodetest.Text("done"))
	time.Sleep(3 * time.Second)
	sendOrdered(r, via, r.Node, key, 0, false)
	r.Until(time.Second, "the first attempt", func() bool { return r.Calls() == 1 })
	holder = r.Named(r.Target.Requests()[0].Header.Get("X-Aqueduct-Node-Id") + ".test")
	return holder, r.Nodes[(slices.Index(r.Nodes, holder)+1)%len(r.Nodes)]
}

func TestOrderKeyWaitsAMinuteForACrashedMember(t *testing.T) {
	fixture.RunWithEachProvider(t, 3, func(t *testing.T, r *fixture.Cluster) {
		via := r.Transport("clients.test")
		holder, other := holdKey(r, via, "held")
		holder.Kill(nodetest.ProcessDeath)
		other.Stop() // it must learn of the holder's order keys from the third node
		other.Start()
		time.Sleep(15 * time.Second)
		for _, key := range []string{"held", "new"} {
			if got := sendOrdered(r, via, other, key, 1, false); got != http.StatusCreated {
				t.Fatalf("%s got the status %d", key, got)
			}
		}
		time.Sleep(30 * time.Second)
		if held, others := arrivals(r, "held"), arrivals(r, "new"); len(held) != 1 || len(others) != 1 {
			t.Fatalf("the held order key arrived as %v, and the other as %v", held, others)
		}
		r.Until(30*time.Second, "the order key goes on", func() bool { return len(arrivals(r, "held")) == 2 })
	}, fixture.WithoutCopies)
}

func TestHeldJobEndsWithTheResultOfTheAbsentMembersJob(t *testing.T) {
	for _, restarts := range []bool{false, true} {
		t.Run(fmt.Sprint("restarts=", restarts), func(t *testing.T) {
			fixture.RunCluster(t, "gossip", 3, func(t *testing.T, r *fixture.Cluster) {
				via := r.Transport("clients.test")
				holder, other := holdKey(r, via, "held")
				holder.Kill(nodetest.ProcessDeath)
				time.Sleep(15 * time.Second)
				repeat, err := other.Client().Submit(t.Context(), client.Submission{
					UserID: "held", IdempotentKey: "held/0", OrderKey: "held",
					Method: "POST", URL: r.Target.URL("/work"), Body: []byte("another payload"),
				})
				if got := sendOrdered(r, via, other, "held", 1, false); err != nil || got != http.StatusCreated {
					t.Fatalf("got %v and the status %d", err, got)
				}
				for _, n := range r.Nodes {
					if restarts && n != holder {
						n.Kill(nodetest.ProcessDeath)
						n.Start()
						time.Sleep(3 * time.Second)
					}
				}
				holder.Start()
				time.Sleep(2 * time.Minute)
				got, err := other.Client().Get(t.Context(), repeat.JobID)
				if err != nil || got.Result == nil || got.Result.Body != "done" {
					t.Errorf("the repeat is %+v, %v", got, err)
				}
				if order := arrivals(r, "held"); r.Calls() != 3 || !slices.Equal(order, []int{0, 1}) {
					t.Errorf("got %d requests in the order %v", r.Calls(), order)
				}
			})
		})
	}
}

func TestOrderKeyDoesNotWaitForAMemberThatHandedItOff(t *testing.T) {
	fixture.RunWithEachProvider(t, 3, func(t *testing.T, r *fixture.Cluster) {
		via := r.Transport("clients.test")
		holder, other := holdKey(r, via, "held")
		holder.Stop()
		if got := sendOrdered(r, via, other, "held", 1, false); got != 201 {
			t.Fatalf("got the status %d, want 201", got)
		}
		r.Until(40*time.Second, "both jobs have run", func() bool { return r.Calls() == 3 })
		if got := arrivals(r, "held"); !slices.Equal(got, []int{0, 1}) {
			t.Errorf("the jobs arrived as %v", got)
		}
	})
}

func TestConcurrentSubmissionsAtTwoOwnersRunOneAtATime(t *testing.T) {
	fixture.RunCluster(t, "static", 3, func(t *testing.T, r *fixture.Cluster) {
		const keys, jobs = 6, 8
		via := r.Transport("clients.test")
		r.Target.Reply(nodetest.Text("done").Late(50 * time.Millisecond))
		time.Sleep(3 * time.Second)
		for k := range keys {
			for i := range jobs {
				go sendOrdered(r, via, r.Nodes[i%3], fmt.Sprint("key-", k), i, i%2 == 0)
			}
			r.Until(10*time.Second, "all have run", func() bool { return len(arrivals(r, fmt.Sprint("key-", k))) == jobs && r.Target.Open() == 0 })
		}
		sent := slices.DeleteFunc(r.Target.Requests(), func(q nodetest.Request) bool { return q.Method != http.MethodPost })
		for i, q := range sent[1:] {
			if q.At.Before(sent[i].AnsweredAt) {
				t.Errorf("%s started while %s ran", q.Body, sent[i].Body)
			}
		}
	}, ownedRoute)
}

func TestWaitingOrderKeyIsWokenWithoutPolling(t *testing.T) {
	for name, meanwhile := range map[string]func(r *fixture.Cluster, holder *nodetest.Node){
		"nothing":               func(*fixture.Cluster, *nodetest.Node) {},
		"the holder restarts":   func(_ *fixture.Cluster, holder *nodetest.Node) { holder.Kill(nodetest.ProcessDeath); holder.Start() },
		"the predecessor moves": func(_ *fixture.Cluster, holder *nodetest.Node) { holder.Stop() },
		"the holder was cut off": func(r *fixture.Cluster, holder *nodetest.Node) {
			r.Cut(holder, true)
			time.Sleep(3 * time.Second)
			r.Cut(holder, false)
		},
	} {
		t.Run(name, func(t *testing.T) {
			fixture.RunCluster(t, "static", 3, func(t *testing.T, r *fixture.Cluster) {
				via := r.Transport("clients.test")
				time.Sleep(3 * time.Second)
				sendOrdered(r, via, r.Node, "probe", 0, true)
				r.Until(time.Second, "the route's owner is known", func() bool { return len(arrivals(r, "probe")) == 1 })
				r.Node = r.Nodes[slices.IndexFunc(r.Nodes, func(n *nodetest.Node) bool { return fixture.Logged(n, "attempt begun") > 0 })]
				holder := r.Nodes[(slices.Index(r.Nodes, r.Node)+1)%len(r.Nodes)]
				key := r.TenantOf(holder)
				first := r.Submission(fixture.User(key), fixture.DelayedBy(20*time.Second))
				first.OrderKey, first.Body = key, []byte(key+"/0")
				due := time.Now().Add(20 * time.Second)
				r.SubmitAt(holder, first)
				first.IdempotentKey, first.DelayMS = "cancelled", time.Hour.Milliseconds()
				second := r.SubmitAt(holder, first)
				sendOrdered(r, via, r.Node, key, 1, true)
				time.Sleep(2 * time.Second)
				meanwhile(r, holder)
				time.Sleep(time.Until(due) + 2*time.Second)
				const lookups = "aquifer_cluster_key_lookups_total"
				before := r.Node.Gauge(lookups)
				time.Sleep(5500 * time.Millisecond)
				if n := r.Node.Gauge(lookups) - before; before == 0 || n > 0 || len(arrivals(r, key)) != 1 {
					t.Errorf("%v lookups and then %v more, and the jobs %v", before, n, arrivals(r, key))
				}
				r.Ask("POST", "/jobs/"+second+"/cancel", "")
				r.Until(200*time.Millisecond, "the successor has run", func() bool { return len(arrivals(r, key)) == 2 })
			}, ownedRoute)
		})
	}
}
