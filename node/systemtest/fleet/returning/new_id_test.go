package returning_test

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

func TestReplacementInheritsTheJobs(t *testing.T) {
	runWithoutCopies(t, "gossip", func(_ *testing.T, w *world) {
		delayed, running := w.submit(w.a, "delayed", "", 20*time.Second), w.submit(w.a, "running", "", 0)
		repeated, _ := w.acceptTwice("", 20*time.Second)
		c := w.clone()
		w.start(c)
		for _, id := range []string{delayed, running, repeated} {
			w.result(c, id)
		}
		w.wantRuns(4) // the running job twice
	})
}

func TestCloneHoldsItsJobsEvenAfterTheOriginalHasLeft(t *testing.T) {
	run(t, "gossip", func(t *testing.T, w *world) {
		kept, cancelled := w.submit(w.a, "kept", "", time.Minute), w.submit(w.a, "cancelled", "", time.Minute)
		c := w.clone()
		w.start(w.a, c)
		if status := w.cancel(c, cancelled); status != 200 {
			t.Errorf("the cancellation got %d", status)
		}
		w.b.Stop()
		w.a.Stop() // hands off a job that c holds too
		c.Kill(nodetest.ProcessDeath)
		w.start(w.b, c)
		w.result(c, kept)
		w.wantHeld(c, 2)
		w.post(c, "/cluster/held/drop")
		w.wantHeld(c, 0)
		w.wantRuns(1)
	})
}

func TestSnapshotOfARetiredNodeRepeatsNothingThatPeersHave(t *testing.T) {
	run(t, "gossip", func(_ *testing.T, w *world) {
		w.submit(w.a, "kept", "", 30*time.Second)
		cancelled := w.submit(w.a, "cancelled", "", 30*time.Second)
		c := w.clone()
		w.start(w.a)
		w.cancel(w.a, cancelled)
		w.a.Stop()
		w.start(c)
		w.wantRuns(1)
		w.wantHeld(c, 0)
	})
}

func TestOperatorAdoptsJobsWithoutAWitness(t *testing.T) {
	run(t, "gossip", func(t *testing.T, w *world) {
		id, cancelled := w.submit(w.a, "k", "", 5*time.Second), w.submit(w.a, "cancelled", "", 5*time.Second)
		c := w.clone()
		w.b.Kill(nodetest.ProcessDeath)
		w.start(c)
		w.wantRuns(0)
		if status := w.cancel(c, cancelled); status != 503 {
			t.Errorf("the cancellation of a held job got %d", status)
		}
		w.post(c, "/cluster/held/adopt")
		w.result(c, id)
		w.wantPaths("k") // the cancellation was stored
	})
}

func TestHeldJobIsNeitherRepeatedNorOvertaken(t *testing.T) {
	for name, next := range map[string]struct{ key, orderKey string }{"repeated": {"k", ""}, "overtaken": {"next", "o"}} {
		runWithoutCopies(t, "gossip", func(t *testing.T, w *world) {
			w.orderKey = "o"
			w.submit(w.a, "k", "", 5*time.Second)
			c := w.clone()
			w.b.Kill(nodetest.ProcessDeath)
			w.start(c)
			time.Sleep(time.Minute) // order keys stop waiting for b
			time.AfterFunc(30*time.Second, func() { w.post(c, "/cluster/held/adopt") })
			w.orderKey = next.orderKey
			w.result(c, w.submit(c, next.key, "new", 0))
			if first := w.target.Requests()[0]; len(first.Body) > 0 {
				t.Errorf("the held job was %s", name)
			}
			time.Sleep(time.Minute)
		})
	}
}

func TestLoneNodeKeepsItsJobsUnderANewID(t *testing.T) {
	for _, clustered := range []bool{false, true} {
		nodetest.Run(t, func(t *testing.T, f *nodetest.Fleet) {
			w := &world{Fleet: f, t: t, provider: "gossip", user: "u", target: f.Target("api.test"), hooks: f.Receiver("hooks.test")}
			n := w.member("a")
			n.KeepsWork = true
			n.Configure(func(c *node.Config) {
				c.Cluster.Enabled, c.StoreBackend, c.DBPath = clustered, "sqlite", filepath.Join(t.TempDir(), "store")
			})
			w.start(n)
			id := w.submit(n, "k", "", time.Minute)
			n.Stop()
			n.Configure(func(c *node.Config) { c.NodeID, c.Cluster.SelfID = "renamed", "renamed" })
			w.start(n)
			w.result(n, id)
		})
	}
}

func TestCopyOfALoneNodeRepeatsItsJobsAndLacksLaterOnes(t *testing.T) {
	nodetest.Run(t, func(t *testing.T, f *nodetest.Fleet) {
		w := &world{Fleet: f, t: t, provider: "gossip", user: "u", target: f.Target("api.test"), hooks: f.Receiver("hooks.test")}
		alone := func(c *node.Config) { c.Cluster.Enabled = false }
		w.a = w.member("a")
		w.a.Configure(alone)
		w.start(w.a)
		w.submit(w.a, "done", "", 20*time.Second)
		cancelled := w.submit(w.a, "cancelled", "", 20*time.Second)
		c := w.clone()
		c.Configure(alone)

		w.start(w.a)
		w.cancel(w.a, cancelled)
		later := w.submit(w.a, "later", "", 0)
		w.wantRuns(2)
		w.start(c)
		w.wantRuns(4)
		if _, err := c.Client().Get(t.Context(), later); !fault.Is(err, fault.NotFound) {
			t.Errorf("the copy's lookup of a later job: %v", err)
		}
	})
}

func TestReplacementOnAFullDiskKeepsTheJobs(t *testing.T) {
	run(t, "gossip", func(_ *testing.T, w *world) {
		id := w.submit(w.a, "k", "", 20*time.Second)
		c := w.clone()
		c.Disk.Resize(c.Disk.Used() + 4<<20) // too little for the ballast
		c.Start()
		time.Sleep(20 * time.Second)
		w.wantHeld(c, 1)
		c.Disk.Resize(1 << 40)
		w.result(c, id)
	})
}
