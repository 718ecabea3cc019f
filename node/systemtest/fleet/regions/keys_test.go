package regions_test

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

func otherBody(s *client.Submission) { s.Body = []byte("other") }

func forAnHour(s *client.Submission) { s.DelayMS = time.Hour.Milliseconds() }

func shortRetention(c *node.Config) { c.CompletedTTLSeconds, c.FailedTTLSeconds = 20, 20 }

// withoutCopies leaves no holder that responds for an absent member.
func withoutCopies(c *node.Config) { c.Replication.Mode = "off" }

// submitMany submits jobs of as many users, so that each member owns some. It returns their IDs by name.
func (w *world) submitMany(n *nodetest.Node, prefix string) map[string]string {
	w.t.Helper()
	ids := make(map[string]string)
	for i := range 8 {
		name := fmt.Sprint(prefix, i)
		ids[name] = w.submit(n, name)
	}
	return ids
}

func (w *world) wantDuplicates(n *nodetest.Node, ids map[string]string) {
	w.t.Helper()
	for name, id := range ids {
		if w.submit(n, name) != id {
			w.t.Errorf("the repeat of %s became a new job at %s", name, n.Name)
		}
	}
}

// kill ends the processes of nodes, and waits until the others have noticed.
func (w *world) kill(nodes ...*nodetest.Node) {
	for _, n := range nodes {
		n.Kill(nodetest.ProcessDeath)
	}
	time.Sleep(3 * time.Second)
}

func TestRepeatInAnotherRegionIsADuplicateAndNewJobsDoNotWait(t *testing.T) {
	eachSize(t, func(t *testing.T, w *world) {
		id := w.submit(w.ams[0], "waiting", delayed)
		time.Sleep(time.Second)
		for _, n := range slices.Concat(w.iad, w.ord) {
			if w.submit(n, "waiting", delayed) != id {
				t.Errorf("%s has accepted the key of a waiting job", n.Name)
			}
		}
		began := time.Now()
		ids := w.submitMany(w.iad[0], "new")
		if took := time.Since(began); took >= 30*time.Millisecond {
			t.Errorf("new jobs have waited %v for another region", took)
		}
		w.finish(id)
		w.wantDuplicates(w.ams[0], ids)
		w.wantRuns(len(ids) + 1)
	}, failsOver)
}

func TestRepeatThatDemandsACopyIsADuplicateOnceItsJobHasEndedInAnotherRegion(t *testing.T) {
	run(t, 2, func(t *testing.T, w *world) {
		replicated := func(s *client.Submission) { s.WithDurability = "replicated" }
		id := w.submit(w.ams[0], "job", replicated)
		w.finish(id)
		if w.submit(w.iad[0], "job", replicated) != id {
			t.Error("the repeat became a new job")
		}
	}, failsOver)
}

func TestDeletionOrFailureFreesAKeyInOtherRegions(t *testing.T) {
	for _, homeIsLost := range []bool{false, true} {
		t.Run(fmt.Sprint("home is lost ", homeIsLost), func(t *testing.T) {
			run(t, 1, func(t *testing.T, w *world) {
				deleted, cancelled := w.submit(w.ams[0], "deleted"), w.submit(w.ams[0], "cancelled", delayed)
				w.finish(deleted)
				if _, err := w.ams[0].Client().Cancel(t.Context(), cancelled); err != nil {
					t.Fatal(err)
				}
				if err := w.ams[0].Client().Delete(t.Context(), deleted); err != nil {
					t.Fatal(err)
				}
				time.Sleep(time.Second)
				if homeIsLost {
					w.kill(w.ams...)
				}
				if w.submit(w.iad[0], "deleted") == deleted {
					t.Error("a deleted job has kept its key")
				}
				if w.submit(w.iad[0], "cancelled") != cancelled {
					t.Error("a failed job has freed its key before its retention has ended")
				}
				time.Sleep(21 * time.Second)
				again := w.submit(w.iad[0], "cancelled")
				if again == cancelled {
					t.Error("a failed job has kept its key")
				}
				w.finish(again)
			}, failsOver, shortRetention)
		})
	}
}

func TestKeyOfASilentRegionIsADuplicateOnceFinishedAndUnavailableUntilForgotten(t *testing.T) {
	run(t, 1, func(t *testing.T, w *world) {
		finished := w.submit(w.ams[0], "finished")
		w.submit(w.ams[0], "unfinished", forAnHour)
		w.finish(finished)
		time.Sleep(time.Second)
		w.kill(w.ams...)
		w.iad[0].Stop()
		w.iad[0].Start()
		time.Sleep(31 * time.Minute) // beyond the minimum retention

		_, err := w.iad[0].Client().Submit(t.Context(), client.Submission{
			UserID: "unfinished", IdempotentKey: "unfinished", Method: "POST", URL: w.target.URL("/"),
		})
		if !fault.Is(err, fault.Unavailable) || !strings.Contains(err.Error(), "region ams") {
			t.Errorf("the repeat of an unfinished job got %v", err)
		}
		w.wantDuplicates(w.iad[0], map[string]string{"finished": finished})
		w.finish(w.submit(w.iad[0], "finished", otherBody))
		if _, err := w.ord[0].Client().ForgetNode(t.Context(), "ams-1"); err != nil {
			t.Fatal(err)
		}
		w.finish(w.submit(w.iad[0], "unfinished"))
		w.wantRuns(3)
	}, failsOver)
}

func TestKeyOfAnAbsentMemberIsNotFreeInOtherRegions(t *testing.T) {
	run(t, 2, func(t *testing.T, w *world) {
		ids := w.submitMany(w.ams[0], "job")
		time.Sleep(10 * time.Second)
		w.kill(w.ams[1])
		w.wantDuplicates(w.ord[0], ids)
	}, failsOver, withoutCopies)
}

func TestKeysOfOtherRegionsOutlastTheLossOfAnyMember(t *testing.T) {
	run(t, 3, func(t *testing.T, w *world) {
		ids := w.submitMany(w.ord[0], "job")
		time.Sleep(10 * time.Second)
		w.kill(w.ord[0], w.iad[1])
		w.wantDuplicates(w.iad[0], ids)
	}, failsOver)
}

// Each case makes iad miss the keys of ams. ams is lost before the repeats, so only the records can find them.
func TestRegionCatchesUpWithTheKeysThatItHasMissed(t *testing.T) {
	cases := map[string]func(w *world, submit func()){
		"restart of the receiver": func(w *world, submit func()) {
			w.kill(w.iad...)
			submit()
			w.iad[0].Start()
		},
		"restart of both": func(w *world, submit func()) {
			w.kill(w.iad...)
			submit()
			w.kill(w.ams...)
			w.ams[0].Start()
			w.iad[0].Start()
		},
		"new disk": func(w *world, submit func()) {
			submit()
			w.kill(w.iad...)
			w.iad[0].Disk = nodetest.NewDisk()
			w.iad[0].Start()
		},
		"full disk": func(w *world, submit func()) {
			w.iad[0].Disk.Resize(w.iad[0].Disk.Used())
			submit()
			w.iad[0].Disk.Resize(nodetest.DiskSize)
		},
	}
	for name, miss := range cases {
		t.Run(name, func(t *testing.T) {
			run(t, 1, func(t *testing.T, w *world) {
				var ids map[string]string
				miss(w, func() {
					ids = w.submitMany(w.ams[0], "job")
					time.Sleep(10 * time.Second)
				})
				time.Sleep(10 * time.Second)
				w.kill(w.ams...)
				w.wantDuplicates(w.iad[0], ids)
			}, failsOver)
		})
	}
}

func TestRestartedNodeAsksForTheKeysThatItMayHaveMissed(t *testing.T) {
	run(t, 1, func(t *testing.T, w *world) {
		w.kill(w.iad...)
		ids := w.submitMany(w.ams[0], "job")
		time.Sleep(10 * time.Second)
		w.iad[0].Start()
		w.wantDuplicates(w.iad[0], ids)
	}, failsOver)
}

func TestRegionWithoutFailoverKeepsItsOwnKeys(t *testing.T) {
	exceptIAD := func(c *node.Config) {
		if c.Regions.Self != "iad" {
			failsOver(c)
		}
	}
	run(t, 1, func(t *testing.T, w *world) {
		ids := []string{w.submit(w.ams[0], "of ams"), w.submit(w.iad[0], "of iad")}
		w.ord[0].Stop()
		w.ord[0].Start() // it asks the regions until it has their records
		time.Sleep(time.Second)
		w.finish(append(ids, w.submit(w.iad[0], "of ams"), w.submit(w.ord[0], "of iad"))...)
		w.wantRuns(4)
	}, exceptIAD)
}

func TestRedirectIsNoRepeatOfTheJobThatItsOriginHasDiscarded(t *testing.T) {
	run(t, 2, func(t *testing.T, w *world) {
		w.kill(w.ams[1], w.ord[0]) // ams cannot rule out a job with the key, and has only iad to try
		w.target.Answer(func(r nodetest.Request) nodetest.Reply {
			if strings.HasPrefix(sender(r), "ams") { // slow enough for the record to leave, and not for its deletion
				return nodetest.Status(http.StatusServiceUnavailable).Late(1010 * time.Millisecond)
			}
			return nodetest.Text("done")
		})
		got, err := w.ams[0].Client().Proxy(t.Context(), client.Submission{
			UserID: "ada", IdempotentKey: "key", Method: "POST", URL: w.target.URL("/"),
		})
		if err != nil {
			t.Fatal(err)
		}
		defer got.Close()
		if got.Response == nil || got.Response.StatusCode != http.StatusOK || got.Region == "" {
			t.Errorf("got %+v", got)
		}
		w.wantRuns(2)
	}, failsOver, withoutCopies)
}
