package copies_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func TestEmptyDiskGetsItsJobsKeysAndResultsBack(t *testing.T) {
	for _, provider := range []string{"static", "gossip"} {
		run(t, provider, 3, func(w *world) {
			result := strings.Repeat("more than a page ", 100_000)
			w.Target.Reply(nodetest.Text(result), nodetest.Text("ok"))
			done := w.finish(w.job("done"))
			time.Sleep(time.Minute)
			waiting := w.backlog(600, time.Minute)
			wipe(w.ward)
			w.ward.Start()
			w.wantDuplicate(w.third, w.job("done"), done) // before the node has restored anything
			w.awaitCopied(w.ward)
			w.wantDuplicate(w.ward, w.job("job-7", fixture.DelayedBy(time.Minute)), waiting[7])
			time.Sleep(2 * time.Minute)
			w.wantRuns(601)
			if got := w.get(w.third, done).Result; got.Body != result {
				w.t.Errorf("the result has %d of %d bytes", len(got.Body), len(result))
			}
			if faults := w.faults(w.third); faults != "" {
				w.t.Error(faults)
			}
		})
	}
}

func TestFormerHolderTakesOverWhatAnEmptyDiskNeverHad(t *testing.T) {
	run(t, "static", 3, func(w *world) {
		ids := w.backlog(5, time.Minute)
		time.Sleep(2 * time.Second)
		w.holder.Kill(nodetest.ProcessDeath)
		wipe(w.ward)
		w.start(w.ward)
		time.Sleep(5 * time.Second)
		w.start(w.holder)
		time.Sleep(2 * time.Minute)
		w.wantRuns(5)
		w.wantStatus(w.third, job.Completed, ids...)
		if faults := w.faults(w.third); faults != "" {
			w.t.Error(faults)
		}
	})
}

func TestNodeThatLosesItsDiskWithItsHoldersReportsTheLoss(t *testing.T) {
	run(t, "static", 3, func(w *world) {
		w.backlog(5, time.Hour)
		time.Sleep(15 * time.Second)
		wipe(w.ward)
		wipe(w.holder)
		w.start(w.ward, w.holder)
		time.Sleep(15 * time.Second)
		if faults := w.faults(w.third); !strings.Contains(faults, "5 jobs") || !strings.Contains(faults, "forget "+w.ward.Name) {
			w.t.Errorf("the faults are %q", faults)
		}
	})
}

func TestRollingReplacementThatWaitsForReadyLosesNothing(t *testing.T) {
	run(t, "static", 3, func(w *world) {
		ids := w.backlog(600, 0)
		time.Sleep(6 * time.Minute)
		w.Net.SetPath(w.ward.Machine, w.holder.Machine, nodetest.Path{Latency: 100 * time.Millisecond})
		wipe(w.ward)
		w.start(w.ward)
		wipe(w.holder)
		w.start(w.holder)
		time.Sleep(15 * time.Second)
		w.wantStatus(w.third, job.Completed, ids[0], ids[len(ids)-1])
	})
}

func TestRestoreThatLosesItsCopiesReportsTheLoss(t *testing.T) {
	run(t, "static", 3, func(w *world) {
		w.backlog(5, time.Hour)
		time.Sleep(15 * time.Second)
		w.Net.SetPath(w.ward.Machine, w.holder.Machine, nodetest.Path{Latency: 100 * time.Millisecond})
		wipe(w.ward)
		w.ward.Start()
		w.Until(time.Minute, "the restore has begun", func() bool { return w.status(w.ward).JobsToAdopt > 0 })
		wipe(w.holder)
		w.start(w.holder)
		time.Sleep(30 * time.Second)
		if faults := w.faults(w.third); !strings.Contains(faults, "forget "+w.ward.Name) {
			w.t.Errorf("the faults are %q", faults)
		}
	})
}

func TestForgetLeavesTheCopiesOfAnAbsentHolder(t *testing.T) {
	run(t, "static", 3, func(w *world) {
		w.backlog(5, 30*time.Second)
		time.Sleep(2 * time.Second)
		w.holder.Kill(nodetest.ProcessDeath)
		wipe(w.ward)
		time.Sleep(35 * time.Second)
		if _, err := w.third.Client().ForgetNode(w.ctx(), w.ward.Name); err != nil {
			w.t.Fatal(err)
		}
		w.start(w.holder)
		time.Sleep(30 * time.Second)
		w.wantRuns(5)
	})
}

func TestOlderStoreRepeatsNothingThatHasEndedSince(t *testing.T) {
	run(t, "static", 3, func(w *world) {
		ids := w.backlog(5, 30*time.Second)
		time.Sleep(2 * time.Second)
		w.ward.Kill(nodetest.ProcessDeath)
		snapshot := nodetest.NewDisk()
		if _, err := vfs.Clone(w.ward.Disk.FS(), snapshot.FS(), "/data", "/data"); err != nil {
			w.t.Fatal(err)
		}
		w.start(w.ward)
		time.Sleep(time.Minute)
		later := w.finish(w.job("later"))
		w.ward.Kill(nodetest.ProcessDeath)
		w.ward.Disk = snapshot
		w.start(w.ward)
		time.Sleep(time.Minute)
		w.wantRuns(6)
		w.wantStatus(w.third, job.Completed, append(ids, later)...)
	})
}

func TestNewHolderGetsEverythingAndTheFormerOneDropsIt(t *testing.T) {
	run(t, "static", 3, func(w *world) {
		done := w.finish(w.job("done"))
		w.backlog(5, 3*time.Minute)
		w.holder.Kill(nodetest.ProcessDeath)
		time.Sleep(5 * time.Second)
		if got := w.status(w.ward).Holder; got != w.holder.Name {
			w.t.Errorf("a restart has moved the copies to %s", got)
		}
		time.Sleep(15 * time.Second)
		w.wantHeld(w.third, 6)
		w.start(w.holder)
		time.Sleep(10 * time.Second)
		w.wantHeld(w.holder, 0)
		wipe(w.ward)
		w.start(w.ward)
		time.Sleep(4 * time.Minute)
		w.wantDuplicate(w.holder, w.job("done"), done)
		w.wantRuns(6)
	})
}

func TestHolderOnAnEmptyDiskGetsTheCopiesAgain(t *testing.T) {
	run(t, "static", 2, func(w *world) {
		w.finish(w.job("done"))
		w.backlog(5, 2*time.Minute)
		wipe(w.holder)
		w.start(w.holder)
		time.Sleep(5 * time.Second)
		w.wantHeld(w.holder, 6)
		time.Sleep(2 * time.Minute)
	})
}

func TestAbsentHolderDelaysNoJobNoOrderAndNoCancellation(t *testing.T) {
	for _, size := range []int{2, 3} {
		run(t, "static", size, func(w *world) {
			cancelled := w.submit(w.job("cancelled", fixture.DelayedBy(time.Hour)))
			w.submit(w.job("first", ordered, fixture.DelayedBy(3*time.Second)))
			w.submit(w.job("second", ordered))
			w.holder.Stop()
			began := time.Now()
			if _, err := w.ward.Client().Cancel(w.ctx(), cancelled); err != nil {
				w.t.Errorf("the cancellation: %v", err)
			}
			if got, err := w.ward.Client().Submit(w.ctx(), w.job("new")); err != nil || got.Durability == "replicated" {
				w.t.Errorf("a new job got %+v, %v", got, err)
			}
			w.Node = w.ward
			demand := map[string]string{"X-Aqueduct-Durability": "replicated"}
			body := strings.NewReader(fixture.CallOf(w.job("demanding")))
			if status, _, text := w.Send("POST", "/jobs", body, demand); status != 503 {
				w.t.Errorf("a job that demands a copy got %d %s", status, text)
			}
			time.Sleep(4*time.Second - time.Since(began))
			w.wantRuns(3)
		})
	}
}

func TestHolderWhoseDiskFillsKeepsASmallBacklog(t *testing.T) {
	run(t, "static", 2, func(w *world) {
		for i := range 5 {
			w.submit(w.job(fmt.Sprint(i), fixture.DelayedBy(time.Minute), withBody(100_000)))
		}
		w.holder.Disk.Resize(w.holder.Disk.Used() + 256<<10)
		time.Sleep(5 * time.Second)
		w.wantHeld(w.holder, 5)
		w.holder.Disk.Resize(nodetest.DiskSize)
		time.Sleep(time.Minute)
		w.wantRuns(5)
	})
}

func TestNodeLeavesAFullHolderForOneWithRoom(t *testing.T) {
	run(t, "static", 3, func(w *world) {
		w.holder.Disk.Resize(w.holder.Disk.Used() + 12<<20)
		time.Sleep(2 * time.Second)
		for i := range 20 {
			s := w.job(fmt.Sprint(i), fixture.DelayedBy(2*time.Minute), withBody(500_000))
			if _, err := w.ward.Client().Submit(w.ctx(), s); err != nil {
				w.t.Fatal(err)
			}
		}
		w.awaitCopied(w.ward)
		time.Sleep(time.Minute)
		w.wantHeld(w.third, 20)
		w.wantHeld(w.holder, 0)
		time.Sleep(2 * time.Minute)
		w.wantRuns(20)
	})
}

func TestFullHolderRejectsNoJobAndShowsWhatLacksACopy(t *testing.T) {
	run(t, "static", 2, func(w *world) {
		large := withBody(500_000)
		w.finish(w.job("done", large))
		w.holder.Disk.Resize(w.holder.Disk.Used() + 12<<20)
		time.Sleep(2 * time.Second)
		for _, name := range strings.Split("abcdefghijkl", "") {
			if _, err := w.ward.Client().Submit(w.ctx(), w.job(name, large, fixture.DelayedBy(time.Minute))); err != nil {
				w.t.Fatal(err)
			}
			time.Sleep(2 * time.Second)
		}
		s, faults := w.status(w.ward), w.faults(w.ward)
		if s.JobsWithoutCopy == 0 || s.JobsWithoutCopy == 12 || !strings.Contains(faults, "short of disk space") {
			w.t.Errorf("the status is %+v, and the faults are %q", s, faults)
		}
		w.wantHeld(w.holder, float64(12-s.JobsWithoutCopy)) // the finished job has given way
		w.holder.Disk.Resize(nodetest.DiskSize)
		w.awaitCopied(w.ward)
		time.Sleep(time.Minute)
		w.wantRuns(13)
	})
}

func TestNodeDeniesNoJobWhoseOutcomeAPowerCutHasLeftOnlyInItsCopy(t *testing.T) {
	run(t, "static", 3, func(w *world) {
		w.Target.Reply(nodetest.Text("ok").Late(4 * time.Second))
		id := w.submit(w.job("slow"))
		time.Sleep(3 * time.Second)
		w.ward.Disk.Stick(true)
		time.Sleep(2 * time.Second)
		w.ward.Kill(nodetest.PowerCut)
		w.ward.Disk.Stick(false)
		w.ward.Configure(func(c *node.Config) { c.DBMaxBytes = 1 }) // so that it cannot adopt the copy yet
		w.ward.Start()
		for range 50 {
			if _, err := w.third.Client().Cancel(w.ctx(), id); fault.Is(err, fault.NotFound) {
				w.t.Fatal(err)
			}
			time.Sleep(100 * time.Millisecond)
		}
		w.ward.Kill(nodetest.ProcessDeath)
		w.ward.Configure(func(c *node.Config) { c.DBMaxBytes = 0 })
		w.start(w.ward)
		time.Sleep(10 * time.Second)
		if got := w.get(w.third, id); !got.Status.Ended() {
			w.t.Errorf("got %+v", got)
		}
	})
}
