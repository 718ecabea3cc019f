package regions_test

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

func eachSize(t *testing.T, play func(t *testing.T, w *world), edit ...func(*node.Config)) {
	t.Run("lone nodes", func(t *testing.T) { run(t, 1, play, edit...) })
	t.Run("clusters", func(t *testing.T) { run(t, 2, play, edit...) })
}

func TestDrainMovesJobsResultsAndKeysToTheNearestRegion(t *testing.T) {
	eachSize(t, func(t *testing.T, w *world) {
		ids := []string{w.submit(w.ams[0], "finished"), w.submit(w.ams[0], "delayed", delayed)}
		cancelled := w.submit(w.ams[0], "cancelled", delayed)
		for i := range 20 {
			ids = append(ids, w.submit(w.ams[0], fmt.Sprint("queued-", i)))
		}
		w.retire()
		if slices.Contains(w.ran(), "delayed") {
			t.Error("the move has ended a delay")
		}
		if _, err := w.ord[0].Client().Cancel(t.Context(), cancelled); err != nil {
			t.Error(err)
		}
		for _, n := range slices.Concat(w.iad, w.ord) {
			if w.submit(n, "finished") != ids[0] || w.submit(n, "delayed", delayed) != ids[1] {
				t.Errorf("%s has accepted an idempotency key again", n.Name)
			}
		}
		w.finish(ids...)
		w.wantRuns(len(ids))
		if _, err := w.ord[0].Client().Get(t.Context(), ids[0][:28]+"00000000"); !fault.Is(err, fault.NotFound) {
			t.Errorf("an unknown ID got %v", err)
		}
	})
}

func TestReloadWarnsOfADrainedRegionThatDoesNotRespond(t *testing.T) {
	eachSize(t, func(t *testing.T, w *world) {
		w.retire()
		time.Sleep(time.Minute) // until ord has noticed
		got, err := w.ord[0].Client().ReloadFleet(t.Context())
		failed := slices.ContainsFunc(got.Nodes, func(n client.NodeReload) bool { return n.Region == "ams" })
		if err != nil || failed || strings.Count(fmt.Sprint(got.Nodes), "the emptied region ams has not responded") != 1 {
			t.Errorf("got %+v, %v", got, err)
		}
	})
}

func TestOrderHoldsForAClientThatLeavesADrainedRegion(t *testing.T) {
	eachSize(t, func(t *testing.T, w *world) {
		var ids, want []string
		for i, n := range []*nodetest.Node{w.ams[0], w.ord[0], w.iad[0], w.ams[0]} {
			for range 6 {
				want = append(want, strconv.Itoa(len(want)))
				ids = append(ids, w.submit(n, want[len(ids)], ordered))
				time.Sleep(time.Millisecond)
			}
			if _, err := n.Client().DrainRegion(t.Context(), "ams", false); err != nil {
				t.Fatal(i, err)
			}
		}
		w.retire()
		if w.finish(ids...); !slices.Equal(w.ran(), want) {
			t.Errorf("the jobs ran in the order %v", w.ran())
		}
	})
}

func TestOrderKeyIsWokenFromAnotherRegion(t *testing.T) {
	eachSize(t, func(t *testing.T, w *world) {
		first := w.submit(w.ams[0], "first", ordered, func(s *client.Submission) { s.DelayMS = time.Hour.Milliseconds() })
		w.retire()
		w.submit(w.ord[0], "second", ordered)
		time.Sleep(5 * time.Second)
		w.Net.Tap(func(sent nodetest.Traffic) {
			if strings.HasPrefix(string(sent.Data), "POST /internal/regions/order ") {
				t.Errorf("%s polls %s", sent.From, sent.To)
			}
		})
		time.Sleep(3500 * time.Millisecond)
		w.Net.Tap(nil)
		early := w.ran()
		if _, err := w.iad[0].Client().Cancel(t.Context(), first); err != nil || len(early) > 0 {
			t.Fatal(early, err)
		}
		w.Until(time.Second, "the successor has run", func() bool { return len(w.ran()) == 1 })
	})
}

func TestDrainOutlastsARestartUntilItIsUndone(t *testing.T) {
	run(t, 2, func(t *testing.T, w *world) {
		w.retire()
		for _, n := range w.ams {
			if n.Start(); n.Client().Ready(t.Context()) == nil {
				t.Errorf("%s is ready after its restart", n.Name)
			}
		}
		time.Sleep(10 * time.Second)
		w.finish(w.submit(w.ams[1], "passed on"))
		if err := w.iad[1].Client().ResumeRegion(t.Context(), "ams"); err != nil {
			t.Fatal(err)
		}
		w.Until(3*time.Second, "ams is ready", func() bool { return w.ams[1].Client().Ready(t.Context()) == nil })
		w.finish(w.submit(w.ams[1], "kept"))
		if got := w.target.Requests(); !strings.HasPrefix(sender(got[0]), "iad") || !strings.HasPrefix(sender(got[1]), "ams") {
			t.Errorf("the jobs ran at %s and %s", sender(got[0]), sender(got[1]))
		}
	})
}

func TestDrainMovesWorkForPrivateAddressesOnlyWithAll(t *testing.T) {
	run(t, 1, func(t *testing.T, w *world) {
		w.iad[0].KeepsWork = true
		w.submit(w.ams[0], "private", delayed, func(s *client.Submission) { s.URL = "http://10.1.2.3/" })
		w.submit(w.ams[0], "loopback", delayed, func(s *client.Submission) { s.WebhookURL = "http://localhost:9/" })
		w.submit(w.ams[0], "public", delayed)
		move := w.drain(false)
		if text := strings.Join(move.Obstacles, "\n"); move.Done || move.Left != 2 ||
			!strings.Contains(text, "10.1.2.3 is a private") || !strings.Contains(text, "localhost is a loopback") {
			t.Errorf("without all: %+v", move)
		}
		if move = w.drain(true); !move.Done {
			t.Errorf("with all: %+v", move)
		}
		w.iad[0].Kill(nodetest.ProcessDeath)
		time.Sleep(5 * time.Second)
		late := client.Submission{UserID: "user", IdempotentKey: "late", Method: "POST", URL: w.target.URL("/")}
		if _, err := w.ams[0].Client().Submit(t.Context(), late); !fault.Is(err, fault.Unavailable) {
			t.Errorf("the empty region has responded to a job that it cannot pass on with %v", err)
		}
	})
}

func TestDrainWaitsForAMemberThatIsDown(t *testing.T) {
	run(t, 2, func(t *testing.T, w *world) {
		var ids []string
		for i := range 8 {
			ids = append(ids, w.submit(w.ams[0], strconv.Itoa(i), delayed))
		}
		time.Sleep(time.Second)
		w.ams[1].Kill(nodetest.ProcessDeath)
		if move := w.drain(false); move.Done || !strings.Contains(move.Obstacles[0], "ams-2") {
			t.Errorf("the drain ended with %+v", move)
		}
		w.ams[1].Start()
		time.Sleep(5 * time.Second)
		w.retire()
		w.finish(ids...)
	})
}

// The sender dies while iad has the batch and its response is on the way.
func TestCrashDuringADrainRepeatsNothing(t *testing.T) {
	run(t, 1, func(t *testing.T, w *world) {
		id := w.submit(w.ams[0], "job", delayed)
		if _, err := w.ams[0].Client().DrainRegion(t.Context(), "ams", false); err != nil {
			t.Fatal(err)
		}
		for w.iad[0].Gauge("aquifer_delayed_jobs") == 0 {
			time.Sleep(20 * time.Millisecond)
		}
		w.ams[0].Kill(nodetest.ProcessDeath)
		w.ams[0].Start()
		time.Sleep(5 * time.Second)
		if move := w.drain(false); !move.Done {
			t.Errorf("the drain ended with %+v", move)
		}
		w.finish(id)
		w.wantRuns(1)
	})
}

func TestDrainRejectsAnUnknownRegionAndTheLastOne(t *testing.T) {
	run(t, 1, func(t *testing.T, w *world) {
		for _, c := range [][2]string{{"asm", `one of ams, iad, ord, got "asm"`}, {"ams", "<nil>"}, {"iad", "<nil>"}, {"ord", "no region could take"}} {
			if _, err := w.ord[0].Client().DrainRegion(t.Context(), c[0], false); !strings.Contains(fmt.Sprint(err), c[1]) {
				t.Errorf("drain %s: got %v, want %s", c[0], err, c[1])
			}
		}
	})
}

func TestDrainRemembersACrashedGossipMemberThroughARestart(t *testing.T) {
	run(t, 1, func(t *testing.T, w *world) {
		w.ams[0].Stop()
		gossip := func(id string) string { return w.Net.Machine(id+".test").Addr().String() + ":7946" }
		nodes := w.region("syd", 2, []func(*node.Config){func(c *node.Config) {
			id := strings.TrimSuffix(strings.TrimPrefix(c.Cluster.SelfAddr, "http://"), ".test")
			c.Cluster.Provider, c.Cluster.Members = "gossip", nil
			c.Cluster.GossipAdvertise, c.Cluster.Join = gossip(id), []string{gossip("syd-1")}
		}})
		for _, n := range nodes {
			n.Start()
		}
		time.Sleep(10 * time.Second)
		for _, n := range nodes {
			n.Kill(nodetest.ProcessDeath)
		}
		nodes[0].Start()
		w.Until(time.Minute, "the drain waits for syd-2", func() bool {
			move, _ := nodes[0].Client().DrainRegion(t.Context(), "syd", false)
			return !move.Done && strings.Contains(fmt.Sprint(move.Obstacles), "syd-2")
		})
	})
}

func TestDrainWaitsForAReceiverWhoseDiskIsFull(t *testing.T) {
	run(t, 1, func(t *testing.T, w *world) {
		id := w.submit(w.ams[0], "job", delayed)
		if _, err := w.ams[0].Client().DrainRegion(t.Context(), "ams", false); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second) // ams has chosen iad, and sent nothing yet
		w.iad[0].Disk.Resize(w.iad[0].Disk.Used())
		if move := w.drain(false); move.Done || move.Left != 1 || !strings.Contains(move.Obstacles[0], "iad") {
			t.Errorf("the drain ended with %+v", move)
		}
		w.iad[0].Disk.Resize(nodetest.DiskSize)
		time.Sleep(20 * time.Second)
		w.retire()
		w.finish(id)
		w.wantRuns(1)
	})
}

func TestDrainKeepsTheJobsThatTheOtherRegionForbids(t *testing.T) {
	run(t, 1, func(t *testing.T, w *world) {
		other := w.Target("other.test")
		w.submit(w.ams[0], "target", delayed, func(s *client.Submission) { s.URL = other.URL("/") })
		w.submit(w.ams[0], "webhook", delayed, func(s *client.Submission) { s.WebhookURL = other.URL("/") })
		allowed := w.submit(w.ams[0], "allowed", delayed)
		move := w.drain(true)
		if text := fmt.Sprint(move.Obstacles); move.Left != 2 || !strings.Contains(text, "iad lacks other.test in AQUIFER_ALLOWED_URL_DOMAINS") ||
			!strings.Contains(text, "iad lacks other.test in AQUIFER_ALLOWED_WEBHOOK_DOMAINS") {
			t.Errorf("the drain ended with %+v", move)
		}
		w.finish(allowed)
		if got := other.Requests(); len(got) == 0 || sender(got[0]) != "ams-1" {
			t.Errorf("the forbidden host got %+v", got)
		}
	}, func(c *node.Config) {
		if c.Regions.Self == "iad" {
			c.AllowedURLDomains, c.AllowedWebhookDomains = []string{"api.test"}, []string{"hooks.test"}
		}
	})
}

func TestDrainKeepsABacklogWithinItsLimit(t *testing.T) {
	run(t, 1, func(t *testing.T, w *world) {
		const jobs, limit = 600, 20
		w.target.Reply(nodetest.Text("done"))
		w.separate(w.ams, slices.Concat(w.iad, w.ord), 300*time.Millisecond)
		for i := range jobs {
			w.submit(w.ams[0], strconv.Itoa(i), func(s *client.Submission) { s.UserID, s.WebhookURL, s.Body = "user", "", make([]byte, 16<<10) })
		}
		w.drain(false)
		w.Until(time.Minute, "all jobs have run", func() bool { return len(w.target.Requests()) == jobs })
		got := w.target.Requests()
		for i, r := range got[limit+2:] {
			if span := r.At.Sub(got[i].At); span < time.Second {
				t.Fatalf("the target got %d requests in %v", limit+3, span)
			}
		}
	}, func(c *node.Config) { c.Targets.Default.RPS = 20 })
}

func TestDrainedRegionRunsTheJobsThatNoRegionTakes(t *testing.T) {
	run(t, 1, func(t *testing.T, w *world) {
		ids := w.submitSome(w.ams[0])
		if _, err := w.ams[0].Client().DrainRegion(t.Context(), "ams", false); err != nil {
			t.Fatal(err)
		}
		time.Sleep(1500 * time.Millisecond) // ams has chosen iad, and sent nothing yet
		w.iad[0].Kill(nodetest.ProcessDeath)
		w.Until(20*time.Second, "all jobs have run", func() bool { return len(w.ran()) == len(ids) })
	})
}

func TestHeldRepeatsDoNotRunInAnotherRegion(t *testing.T) {
	for _, to := range []string{"iad", "ord"} { // a cluster and a lone node
		t.Run(to, func(t *testing.T) {
			run(t, 2, func(t *testing.T, w *world) {
				var user string
				for i := 0; user == ""; i++ {
					if o, err := w.ams[1].Client().Owner(t.Context(), strconv.Itoa(i)); err != nil || o.Local {
						user = strconv.Itoa(i)
					}
				}
				submit := func(name string, edit ...func(*client.Submission)) string {
					return w.submit(w.ams[0], name, append(edit, func(s *client.Submission) { s.UserID, s.OrderKey = user, "key" })...)
				}
				drain := func(region string) {
					if _, err := w.ord[0].Client().DrainRegion(t.Context(), region, false); err != nil {
						t.Fatal(err)
					}
					time.Sleep(10 * time.Second)
				}
				if to == "ord" {
					drain("iad")
				}
				submit("done")
				submit("first", delayed)
				time.Sleep(3 * time.Second)
				w.ams[1].Kill(nodetest.ProcessDeath)
				time.Sleep(3 * time.Second)
				held := []string{submit("done"), submit("first"), submit("second")}
				drain("ams")
				w.ams[1].Start()
				w.finish(held...)
				if got := w.ran(); !slices.Equal(got, []string{"done", "first", "second"}) {
					t.Errorf("the target got %v", got)
				}
				if move := w.drain(false); !move.Done || move.To != to {
					t.Errorf("the drain ended with %+v", move)
				}
			})
		})
	}
}
