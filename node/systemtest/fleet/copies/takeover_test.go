package copies_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func TestDeadNodeIsAnsweredForAndThenTakenOver(t *testing.T) {
	for _, c := range []struct {
		provider string
		size     int
		death    nodetest.Death
	}{{"static", 3, nodetest.PowerCut}, {"gossip", 3, nodetest.PowerCut}, {"gossip", 2, nodetest.ProcessDeath}} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			run(t, c.provider, c.size, func(w *world) {
				other := w.Nodes[c.size-1]
				paid := w.finish(w.job("paid"))
				update := w.submit(w.job("update", ordered, fixture.DelayedBy(10*time.Second)))
				w.ward.Kill(c.death)
				time.Sleep(20 * time.Second)
				w.wantDuplicate(other, w.job("paid"), paid)
				w.wantStatus(other, job.Queued, update)
				w.SubmitAt(other, w.job("delete", ordered))
				time.Sleep(takeoverTime)
				w.wantDuplicate(other, w.job("paid"), paid)
				w.start(w.ward)
				time.Sleep(time.Minute)
				if got := w.paths(); !slices.Equal(got, []string{"paid", "update", "delete"}) {
					w.t.Errorf("the target got %v", got)
				}
				w.awaitCopied(w.Nodes...)
			})
		})
	}
}

func TestNodeThatIsCutOffRunsOnlyItsNewJobs(t *testing.T) {
	for _, provider := range []string{"static", "gossip"} {
		run(t, provider, 3, func(w *world) {
			w.backlog(20, 30*time.Second)
			w.Cut(w.ward, true)
			time.Sleep(40 * time.Second)
			w.SubmitAt(w.ward, w.job("new"))
			time.Sleep(5 * time.Second)
			w.wantRuns(1)
			time.Sleep(takeoverTime)
			w.wantRuns(21)
			w.Cut(w.ward, false)
			time.Sleep(time.Minute)
			w.wantRuns(21)
			w.awaitCopied(w.Nodes...)
		})
	}
}

func TestNodeThatIsCutOffStopsItsBacklogWithinSeconds(t *testing.T) {
	run(t, "gossip", 3, func(w *world) {
		w.backlog(20, 6*time.Second)
		w.Cut(w.ward, true)
		time.Sleep(takeoverTime)
		w.Cut(w.ward, false)
		time.Sleep(30 * time.Second)
		w.wantRuns(20)
	})
}

func TestShortPartitionDelaysTheBacklogOnlyWhileItLasts(t *testing.T) {
	run(t, "static", 3, func(w *world) {
		w.backlog(1, 8*time.Second)
		w.Cut(w.ward, true)
		time.Sleep(12 * time.Second)
		w.Cut(w.ward, false)
		time.Sleep(4 * time.Second)
		w.wantRuns(1)
	})
}

func TestNodeThatStartsLongAfterATakeoverDoesNotWaitForTheDeadMember(t *testing.T) {
	run(t, "static", 3, func(w *world) {
		w.backlog(1, 10*time.Second)
		w.ward.Kill(nodetest.PowerCut)
		time.Sleep(2 * takeoverTime)
		for _, n := range []*nodetest.Node{w.holder, w.third} { // one of them owns the user now
			n.Stop()
			w.start(n)
		}
		for i := range 10 {
			s, began := w.job(fmt.Sprint("later-", i)), time.Now()
			if _, err := w.third.Client().Submit(w.ctx(), s); err != nil {
				w.t.Fatal(err)
			}
			if took := time.Since(began); took > time.Second {
				w.t.Fatalf("a submission took %v", took)
			}
			time.Sleep(time.Second)
		}
	})
}

func TestJobThatEndedAtBothNodesKeepsOneResult(t *testing.T) {
	run(t, "static", 3, func(w *world) {
		ids := w.backlog(5, time.Second)
		w.Net.Cut(w.ward.Machine, w.holder.Machine)
		time.Sleep(2 * time.Second)
		w.ward.Kill(nodetest.ProcessDeath)
		w.Net.Heal(w.ward.Machine, w.holder.Machine)
		time.Sleep(takeoverTime)
		// The peers return the results before the ward has read its taken list.
		w.Net.SetPath(w.ward.Machine, w.holder.Machine, nodetest.Path{Cut: true})
		w.start(w.ward)
		time.Sleep(40 * time.Second)
		w.Net.SetPath(w.ward.Machine, w.holder.Machine, nodetest.Path{})
		time.Sleep(time.Minute)
		w.wantStatus(w.third, job.Completed, ids...)
	})
}

func TestSuspendedMachineRunsNothingThatWasTakenOver(t *testing.T) {
	run(t, "static", 3, func(w *world) {
		w.backlog(20, 30*time.Second)
		w.ward.Freeze()
		time.Sleep(takeoverTime)
		w.wantRuns(20)
		w.ward.Thaw()
		time.Sleep(time.Minute)
		w.wantRuns(20)
	})
}

func TestNodeThatReturnsWhileItsHolderRestartsWaitsForTheTakenList(t *testing.T) {
	run(t, "static", 3, func(w *world) {
		w.backlog(5, 30*time.Second)
		w.ward.Kill(nodetest.ProcessDeath)
		time.Sleep(takeoverTime)
		w.holder.Kill(nodetest.ProcessDeath)
		w.start(w.ward)
		time.Sleep(30 * time.Second)
		w.start(w.holder)
		time.Sleep(30 * time.Second)
		w.wantRuns(5)
	})
}

func TestNodeThatAnotherMemberSeesIsNotTakenOver(t *testing.T) {
	run(t, "static", 3, func(w *world) {
		w.backlog(5, 30*time.Second)
		w.Net.Cut(w.ward.Machine, w.holder.Machine)
		time.Sleep(2 * time.Minute)
		w.wantRuns(5)
		w.Net.Heal(w.ward.Machine, w.holder.Machine)
		time.Sleep(time.Minute)
		w.wantRuns(5)
	}, func(c *node.Config) { c.Replication.TakeoverSeconds = 8 }) // before the ward chooses another holder
}

func TestPartitionOfTwoCausesNoTakeoverEvenAfterACrash(t *testing.T) {
	run(t, "static", 2, func(w *world) {
		w.backlog(5, 30*time.Second)
		w.Cut(w.ward, true)
		time.Sleep(takeoverTime)
		w.wantRuns(5)
		w.ward.Kill(nodetest.ProcessDeath)
		w.Cut(w.ward, false)
		time.Sleep(takeoverTime)
		w.start(w.ward)
		time.Sleep(10 * time.Second)
		w.wantRuns(5)
	})
}

func TestRestartedHolderLeavesTheTakeoverToAnOperator(t *testing.T) {
	run(t, "static", 3, func(w *world) {
		w.backlog(5, 30*time.Second)
		w.holder.Kill(nodetest.ProcessDeath)
		w.ward.Kill(nodetest.ProcessDeath)
		w.start(w.holder)
		time.Sleep(takeoverTime)
		w.wantRuns(0)
		if faults := w.faults(w.third); !strings.Contains(faults, "aquifer cluster takeover "+w.ward.Name) {
			w.t.Errorf("the faults are %q", faults)
		}
		if _, err := w.third.Client().TakeOver(w.ctx(), w.holder.Name); !fault.Is(err, fault.Conflict) {
			w.t.Errorf("the takeover of a running node: %v", err)
		}
		if got, err := w.third.Client().TakeOver(w.ctx(), w.ward.Name); err != nil || got.Jobs != 5 {
			w.t.Errorf("got %+v, %v", got, err)
		}
		time.Sleep(5 * time.Second)
		w.wantRuns(5)
	})
}

func TestLastOfThreeWaitsForAnOperatorWithoutItsDefaultDeadlines(t *testing.T) {
	run(t, "static", 3, func(w *world) {
		ids := w.backlog(5, 30*time.Second)
		explicit := w.submit(w.job("explicit", fixture.DelayedBy(30*time.Second), func(s *client.Submission) {
			s.ExecuteBefore = time.Now().Add(time.Minute).UnixMilli()
		}))
		w.holder.Kill(nodetest.PowerCut)
		w.third.Kill(nodetest.PowerCut)
		time.Sleep(5 * time.Minute)
		w.wantRuns(0)
		w.wantStatus(w.ward, job.Queued, ids...)
		w.wantStatus(w.ward, job.Failed, explicit)
		faults := w.faults(w.ward)
		for _, n := range []*nodetest.Node{w.holder, w.third} {
			var err error
			if strings.Contains(faults, "for good, run `aquifer cluster takeover "+n.Name) ||
				strings.Contains(faults, "and `aquifer cluster takeover "+n.Name) {
				_, err = w.ward.Client().TakeOver(w.ctx(), n.Name)
			} else {
				_, err = w.ward.Client().ForgetNode(w.ctx(), n.Name)
			}
			if err != nil || !strings.Contains(faults, "holds back its copied jobs") {
				w.t.Errorf("%v after the faults %q", err, faults)
			}
		}
		time.Sleep(10 * time.Second)
		w.wantStatus(w.ward, job.Completed, ids...)
	}, func(c *node.Config) { c.QueuedTTLSeconds = 120 })
}

// Until the replacement has read what was taken, it waits for its holder, which responds.
func TestReplacementIsNotAdvisedToForgetItsHolder(t *testing.T) {
	run(t, "gossip", 3, func(w *world) {
		w.backlog(3, 10*time.Second)
		wipe(w.ward)
		time.Sleep(2 * takeoverTime)
		w.ward.Start()
		for range 100 {
			time.Sleep(50 * time.Millisecond)
			if faults := w.faults(w.third); strings.Contains(faults, "cannot reach") {
				w.t.Fatalf("the faults are %q", faults)
			}
		}
		w.wantRuns(3)
	})
}

func TestHandoffThatTheHolderMissedRunsNothingTwice(t *testing.T) {
	run(t, "static", 3, func(w *world) {
		w.backlog(20, 3*time.Minute)
		w.Net.Cut(w.ward.Machine, w.holder.Machine)
		time.Sleep(3 * time.Second)
		w.ward.Stop()
		time.Sleep(4 * time.Minute)
		w.wantRuns(20)
	})
}

func TestCleanStopNeedsNoTakeover(t *testing.T) {
	run(t, "gossip", 3, func(w *world) {
		w.finish(w.job("done"))
		w.ward.Stop()
		time.Sleep(2 * takeoverTime)
		if lines := fixture.Logged(w.holder, "took over"); lines > 0 || w.faults(w.third) != "" {
			w.t.Errorf("%d takeovers, and the faults %q", lines, w.faults(w.third))
		}
		if held := w.holder.Gauge("aquifer_replication_held_copies") + w.third.Gauge("aquifer_replication_held_copies"); held != 1 {
			w.t.Errorf("the members hold %v copies of one job", held)
		}
	})
}

func TestHolderWaitsForTheLongerTakeoverTimeOfItsWard(t *testing.T) {
	run(t, "static", 3, func(w *world) {
		w.backlog(3, 30*time.Second)
		w.Cut(w.ward, true)
		time.Sleep(2 * takeoverTime)
		w.wantRuns(0)
		w.Cut(w.ward, false)
		time.Sleep(10 * time.Second)
		w.wantRuns(3)
	}, func(c *node.Config) {
		if c.Cluster.SelfID == "node-0" {
			c.Replication.TakeoverSeconds = 600
		}
	})
}

func TestStoppingHolderCountsTheCopiesOfADeadNodeAsLeft(t *testing.T) {
	run(t, "static", 3, func(w *world) {
		w.backlog(3, time.Hour)
		w.ward.Kill(nodetest.ProcessDeath)
		time.Sleep(10 * time.Second)
		w.holder.Stop()
		if log := strings.Join(w.holder.Log(), "\n"); !strings.Contains(log, "left_on_disk=3") {
			w.t.Error("the log does not count the copies")
		}
	})
}

func TestStoppingHolderCountsTheCopiesOfAForgottenNodeAsLeft(t *testing.T) {
	run(t, "static", 3, func(w *world) {
		w.submit(w.job("local", fixture.DelayedBy(time.Hour), func(s *client.Submission) { s.URL = "http://localhost:9000/" }))
		time.Sleep(2 * time.Second)
		w.holder.Kill(nodetest.ProcessDeath)
		wipe(w.ward)
		time.Sleep(35 * time.Second)
		if _, err := w.third.Client().ForgetNode(w.ctx(), w.ward.Name); err != nil {
			w.t.Fatal(err)
		}
		w.start(w.holder)
		time.Sleep(30 * time.Second)
		w.holder.Stop()
		if log := strings.Join(w.holder.Log(), "\n"); !strings.Contains(log, "left_on_disk=1") {
			w.t.Error("the log does not count the copy")
		}
	})
}

func TestJobForLoopbackWaitsForItsMachine(t *testing.T) {
	run(t, "static", 3, func(w *world) {
		w.backlog(1, 30*time.Second)
		local := w.submit(w.job("local", noRetry, fixture.DelayedBy(30*time.Second), func(s *client.Submission) {
			s.URL = "http://localhost:9000/"
		}))
		w.ward.Kill(nodetest.ProcessDeath)
		time.Sleep(takeoverTime)
		w.wantRuns(1)
		w.wantStatus(w.third, job.Queued, local)
		if faults := w.faults(w.third); !strings.Contains(faults, "takeover --all "+w.ward.Name) {
			w.t.Errorf("the faults are %q", faults)
		}
		if _, err := w.third.Client().TakeOver(w.ctx(), w.ward.Name); err == nil || !strings.Contains(err.Error(), "--all") {
			w.t.Errorf("a takeover that moves nothing got %v", err)
		}
		if got, err := w.third.Client().TakeOverAll(w.ctx(), w.ward.Name); err != nil || got.Jobs != 1 {
			w.t.Errorf("got %+v, %v", got, err)
		}
		time.Sleep(5 * time.Second)
		w.wantStatus(w.third, job.Failed, local) // nothing listens there
	})
}

func TestTakeoverAppliesTheCancellationOfADeadNodesJob(t *testing.T) {
	run(t, "static", 3, func(w *world) {
		ids := w.backlog(2, 30*time.Second)
		w.ward.Kill(nodetest.ProcessDeath)
		time.Sleep(10 * time.Second)
		_, _ = w.third.Client().Cancel(w.ctx(), ids[0]) // it is stored
		time.Sleep(takeoverTime)
		w.start(w.ward)
		time.Sleep(10 * time.Second)
		if got := w.paths(); !slices.Equal(got, []string{"job-1"}) {
			w.t.Errorf("the target got %v", got)
		}
	})
}

func TestCancellationByFilterThatMissedTheCopiesAppliesAfterATakeover(t *testing.T) {
	run(t, "static", 3, func(w *world) {
		ids := w.backlog(3, time.Minute)
		w.Net.Cut(w.ward.Machine, w.holder.Machine)
		for _, err := range w.third.Client().CancelMatching(w.ctx(), client.Query{UserID: w.user}) {
			if err != nil {
				w.t.Fatal(err)
			}
		}
		wipe(w.ward)
		w.Net.Heal(w.ward.Machine, w.holder.Machine)
		time.Sleep(2 * takeoverTime)
		w.wantStatus(w.third, job.Failed, ids...)
		w.wantRuns(0)
	})
}
