package returning_test

import (
	"crypto/rand"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

func TestInterruptedJobGetsTheResultOfItsDuplicate(t *testing.T) {
	for provider, away := range map[string]time.Duration{"static": 15 * time.Second, "gossip": 0} {
		runWithoutCopies(t, provider, func(t *testing.T, w *world) {
			first, second := w.acceptTwice("", 0)
			time.Sleep(away)
			w.start(w.a)
			if x, y := w.result(w.b, first), w.result(w.a, second); x != "2" || y != "2" {
				t.Errorf("%s: the results are %q and %q, want that of the second request", provider, x, y)
			}
			w.wantRuns(2)
		})
	}
}

func TestNodeThatWasCutOffAsksBeforeItRepeatsARequest(t *testing.T) {
	for _, provider := range []string{"static", "gossip"} {
		runWithoutCopies(t, provider, func(_ *testing.T, w *world) {
			first := w.submit(w.a, "k", "", 0)
			others := []*nodetest.Machine{w.b.Machine, w.Net.Machine("api.test")}
			for _, m := range others {
				w.Net.Cut(w.a.Machine, m)
			}
			w.submit(w.b, "k", "", 0)
			time.Sleep(2 * time.Minute) // the first attempt times out
			for _, m := range others {
				w.Net.Heal(w.a.Machine, m)
			}
			w.result(w.a, first)
			w.wantRuns(2)
		})
	}
}

func TestRestoredOrderedJobsYieldToTheirHandedOffCopies(t *testing.T) {
	runWithoutCopies(t, "static", func(_ *testing.T, w *world) {
		w.orderKey = "o"
		for _, key := range []string{"1", "2", "3"} {
			w.submit(w.a, key, "", 20*time.Second)
		}
		backup := w.clone().Disk
		w.start(w.a)
		w.a.Stop()
		w.a.Disk = backup
		w.start(w.a)
		w.wantRuns(3)
	})
}

func TestJobDoesNotYieldToAnotherRequest(t *testing.T) {
	runWithoutCopies(t, "static", func(_ *testing.T, w *world) {
		w.acceptTwice("other", 20*time.Second)
		w.start(w.a)
		w.wantRuns(2)
	})
}

func TestOneOfTwoReturningNodesYields(t *testing.T) {
	runWithoutCopies(t, "gossip", func(_ *testing.T, w *world) {
		first, second := w.acceptTwice("", 20*time.Second)
		w.b.Kill(nodetest.ProcessDeath)
		w.start(w.a, w.b)
		w.result(w.a, first)
		w.result(w.a, second)
		w.wantRuns(1)
	})
}

func TestJobRunsIfItsDuplicateIsLost(t *testing.T) {
	runWithoutCopies(t, "static", func(_ *testing.T, w *world) {
		first, _ := w.acceptTwice("", 20*time.Second)
		w.start(w.a)
		w.b.Kill(nodetest.PowerCut)
		w.result(w.a, first)
	})
}

func TestCancellationReachesTheDuplicate(t *testing.T) {
	runWithoutCopies(t, "static", func(t *testing.T, w *world) {
		first, _ := w.acceptTwice("", 20*time.Second)
		w.start(w.a)
		if status := w.cancel(w.b, first); status != 200 {
			t.Errorf("the cancellation got %d", status)
		}
		w.wantRuns(0)
	})
}

func TestSilentPeerDelaysRecoveredJobsBriefly(t *testing.T) {
	runWithoutCopies(t, "static", func(_ *testing.T, w *world) {
		w.submit(w.a, "k", "", 0)
		w.a.Kill(nodetest.ProcessDeath)
		w.b.Kill(nodetest.PowerCut)
		w.a.Start()
		w.Until(3*time.Second, "the job runs again", func() bool { return len(w.target.Requests()) == 2 })
	})
}

func TestJobOfADeadMemberIsNotDenied(t *testing.T) {
	runWithoutCopies(t, "gossip", func(t *testing.T, w *world) {
		id := w.submit(w.a, "k", "", time.Hour)
		w.a.Kill(nodetest.ProcessDeath)
		w.b.Stop()
		for _, n := range []*nodetest.Node{w.b, w.member("c")} {
			w.start(n)
			if status := w.cancel(n, id); status != 503 {
				t.Errorf("the cancellation at %s got %d, want 503", n.Name, status)
			}
		}
		w.start(w.a)
		if known, unknown := w.cancel(w.b, id), w.cancel(w.b, id[:18]+"00000000000000"); known != 200 || unknown != 404 {
			t.Errorf("after the member's return, its job got %d and an unknown one %d", known, unknown)
		}
	})
}

func TestNodeThatStartsCutOffDeniesNoJobOfANewMember(t *testing.T) {
	runWithoutCopies(t, "gossip", func(t *testing.T, w *world) {
		w.a.Kill(nodetest.ProcessDeath)
		w.b.Stop()
		w.start(w.b)
		id, _ := job.IDs{Tag: job.TagOf("c"), Rand: rand.Reader}.New(time.Now())
		if status := w.cancel(w.b, id.String()); status != 503 {
			t.Errorf("the cancellation got %d, want 503", status)
		}
	})
}

func TestNodeThatReachesNothingKeepsItsRetries(t *testing.T) {
	runWithoutCopies(t, "static", func(_ *testing.T, w *world) {
		id := w.submit(w.a, "k", "", 5*time.Second)
		for _, m := range []*nodetest.Machine{w.b.Machine, w.Net.Machine("api.test")} {
			w.Net.Cut(w.a.Machine, m)
			time.AfterFunc(3*time.Minute, func() { w.Net.Heal(w.a.Machine, m) })
		}
		time.Sleep(3 * time.Minute)
		w.result(w.a, id)
	})
}
