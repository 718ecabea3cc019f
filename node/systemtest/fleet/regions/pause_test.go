package regions_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

// setPaused pauses or resumes the target, and checks which nodes and regions have not confirmed it.
func (w *world) setPaused(n *nodetest.Node, scope string, paused bool, unconfirmed ...string) {
	w.t.Helper()
	list, err := n.Client().SetPausedIn(w.t.Context(), scope, "api.test", "", paused)
	got := list.MissingNodes
	for _, r := range list.OtherRegions {
		if r.State == "unknown" {
			got = append(got, r.Region)
		}
	}
	if err != nil || !slices.Equal(got, unconfirmed) {
		w.t.Fatalf("not confirmed by %v, want %v: %v", got, unconfirmed, err)
	}
}

// submitSome submits enough jobs for each member of a region to get one.
func (w *world) submitSome(n *nodetest.Node, edit ...func(*client.Submission)) (ids []string) {
	w.t.Helper()
	for i := range 8 {
		ids = append(ids, w.submit(n, fmt.Sprint(n.Name, "-", i), edit...))
	}
	return ids
}

func TestPauseCoversARegionAndAMemberThatHasMissedIt(t *testing.T) {
	run(t, 2, func(_ *testing.T, w *world) {
		ids := w.submitSome(w.ams[0], delayed)
		time.Sleep(time.Second)
		w.ams[1].Kill(nodetest.ProcessDeath)
		w.setPaused(w.ams[0], client.ScopeRegion, true, "ams-2")
		time.Sleep(time.Minute)
		w.separate(w.ams[:1], w.ams[1:], 50*time.Millisecond)
		w.ams[1].Start()
		w.finish(w.submit(w.iad[0], "another region"))
		time.Sleep(10 * time.Second)
		w.wantRuns(1)
		w.setPaused(w.ams[1], client.ScopeRegion, false)
		w.finish(ids...)
	})
}

func TestRegionThatWasCutOffCatchesUpWithTheFleet(t *testing.T) {
	run(t, 2, func(_ *testing.T, w *world) {
		setWithoutORD := func(paused bool) {
			for _, n := range slices.Concat(w.ams, w.iad) {
				w.Net.Cut(n.Machine, w.ord[0].Machine)
				defer w.Net.Heal(n.Machine, w.ord[0].Machine) //nolint:revive,nolintlint // all links return after the command; only the older linter reports it
			}
			time.Sleep(10 * time.Second)
			w.setPaused(w.ams[1], client.ScopeFleet, paused, "ord")
		}
		setWithoutORD(true)
		ids := w.submitSome(w.iad[0])
		time.Sleep(40 * time.Second)
		ids = append(ids, w.submit(w.ord[0], "cut off"))
		time.Sleep(5 * time.Second)
		w.wantRuns(0)
		setWithoutORD(false)
		time.Sleep(40 * time.Second)
		w.finish(ids...)
	})
}

func TestLoneNodeOnANewDiskGetsItsRegionsPause(t *testing.T) {
	run(t, 1, func(_ *testing.T, w *world) {
		w.setPaused(w.ams[0], client.ScopeRegion, true)
		w.ams[0].Stop()
		w.ams[0].Disk = nodetest.NewDisk()
		w.ams[0].Start()
		id := w.submit(w.ams[0], "job")
		time.Sleep(40 * time.Second)
		w.wantRuns(0)
		w.setPaused(w.iad[0], client.ScopeFleet, false)
		w.finish(id)
	})
}

func TestResumeOfARegionEndsThePausesOfItsNodesButNotTheReverse(t *testing.T) {
	run(t, 2, func(t *testing.T, w *world) {
		w.setPaused(w.ams[1], "", true)
		ids := w.submitSome(w.ams[0])
		if time.Sleep(10 * time.Second); len(w.ran()) == 0 || len(w.ran()) == len(ids) {
			t.Errorf("with one node paused, the target got %v", w.ran())
		}
		w.setPaused(w.ams[0], client.ScopeRegion, false)
		w.finish(ids...)
		w.setPaused(w.ams[0], client.ScopeRegion, true)
		if _, err := w.ams[1].Client().SetPausedIn(t.Context(), client.ScopeNode, "api.test", "", false); !fault.Is(err, fault.Invalid) {
			t.Errorf("the resume of one node returned %v", err)
		}
	})
}

func TestResumeEndsTheWaitsAtEveryMember(t *testing.T) {
	run(t, 2, func(_ *testing.T, w *world) {
		w.target.Reply(nodetest.Status(429).With("Retry-After", "3000"))
		ids := w.submitSome(w.ams[0])
		time.Sleep(10 * time.Second)
		w.target.Reply(nodetest.Text("done"))
		w.setPaused(w.ams[0], client.ScopeRegion, false)
		w.finish(ids...)
	})
}

func TestPauseOfALoopbackHostStaysOnItsNode(t *testing.T) {
	run(t, 2, func(t *testing.T, w *world) {
		for i, paused := range []bool{true, false} {
			list, err := w.ams[i].Client().SetPausedIn(t.Context(), client.ScopeRegion, "localhost:9", "", paused)
			first, _ := w.ams[0].Client().Targets(t.Context())
			second, _ := w.ams[1].Client().Targets(t.Context())
			if err != nil || !list.OnlyThisNode || list.MissingNodes != nil || len(first) != 1 || len(second) != 0 {
				t.Errorf("got %+v, %v; the nodes have %+v and %+v", list, err, first, second)
			}
		}
	})
}

func TestNodeThatRestartsDoesNotWaitForAPeerThatIsGone(t *testing.T) {
	run(t, 2, func(_ *testing.T, w *world) {
		w.submitSome(w.ams[0], delayed)
		w.ams[1].Kill(nodetest.ProcessDeath)
		w.ams[0].Kill(nodetest.ProcessDeath)
		w.Net.Cut(w.ams[0].Machine, w.ams[1].Machine)
		time.Sleep(time.Minute)
		w.ams[1].Start()
		w.Until(15*time.Second, "a job has run", func() bool { return len(w.ran()) > 0 })
	})
}

// Such a member runs its jobs if it starts while it cannot reach its peers.
func TestStoppedMemberWithJobsHasNotConfirmedAPauseOrALimit(t *testing.T) {
	run(t, 2, func(t *testing.T, w *world) {
		w.submitSome(w.ams[0], delayed)
		w.ams[1].Kill(nodetest.ProcessDeath)
		w.setPaused(w.ams[0], client.ScopeRegion, true, "ams-2")
		w.setPaused(w.iad[0], client.ScopeFleet, true, "ams-2", "ams")
		w.limit(w.iad[0], client.ScopeFleet, 1, "ams-2")
		if _, err := w.iad[0].Client().TakeOver(t.Context(), "ams-2"); err != nil {
			t.Fatal(err)
		}
		if _, err := w.ams[0].Client().ForgetNode(t.Context(), "ams-2"); err != nil {
			t.Fatal(err)
		}
		w.setPaused(w.iad[0], client.ScopeFleet, true)
		w.limit(w.iad[0], client.ScopeFleet, 1)
		w.setPaused(w.iad[0], client.ScopeFleet, false)
		time.Sleep(time.Minute) // the jobs of ams-1 finish
	})
}

// Its cluster expects it back, and it then accepts jobs.
func TestListedMemberThatHasStoppedWithoutJobsHasNotConfirmedAPause(t *testing.T) {
	run(t, 2, func(_ *testing.T, w *world) {
		w.ams[1].Stop()
		w.setPaused(w.ams[0], client.ScopeRegion, true, "ams-2")
	})
}

func TestPauseNamesWhatItLeavesOut(t *testing.T) {
	run(t, 2, func(t *testing.T, w *world) {
		for _, c := range [][2]string{
			{client.ScopeNode, "[ams-2 region iad region ord]"}, {client.ScopeCluster, "[region iad region ord]"}, {client.ScopeFleet, "[]"},
		} {
			list, err := w.ams[0].Client().SetPausedIn(t.Context(), c[0], "https://API.test:443/v1", "", true)
			if err != nil || fmt.Sprint(list.LeftOut) != c[1] || list.Targets[0].Host != "api.test" {
				t.Errorf("%s: got %+v, %v; want %s", c[0], list, err, c[1])
			}
		}
	})
}
