package regions_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

func (w *world) wantDeleted(ids ...string) {
	w.t.Helper()
	for _, n := range slices.Concat(w.ams, w.iad, w.ord) {
		for _, id := range ids {
			if _, err := n.Client().Get(w.t.Context(), id); !fault.Is(err, fault.NotFound) {
				w.t.Errorf("%s returns the deleted job %s: %v", n.Name, id, err)
			}
		}
	}
}

func TestDeletionRemovesTheCopiesThatADrainHasMade(t *testing.T) {
	eachSize(t, func(t *testing.T, w *world) {
		ids := []string{w.submit(w.ams[0], "a"), w.submit(w.ams[0], "b"), w.submit(w.ams[0], "c")}
		w.finish(ids...)
		w.drain(false)
		w.askAMS("DELETE", "/jobs/"+ids[0], 200)
		w.askAMS("DELETE", "/jobs?user_id=b", 200)
		w.wantDeleted(ids[:2]...)
		w.finish(ids[2])
	})
}

func TestDeletionReachesOtherRegionsOrNamesThem(t *testing.T) {
	eachSize(t, func(t *testing.T, w *world) {
		ids := []string{w.submit(w.iad[0], "a"), w.submit(w.iad[0], "b"), w.submit(w.ams[0], "c")}
		own, lost := w.submit(w.ams[0], "own"), w.submit(w.ord[0], "lost")
		w.finish(append(ids, own, lost)...)
		w.askAMS("DELETE", "/jobs/"+ids[0], 200)
		w.askAMS("DELETE", "/jobs?user_id=b&scope=fleet", 200)
		w.askAMS("DELETE", "/jobs?user_id=c&scope=fleet", 200)
		w.wantDeleted(ids...)
		w.ord[0].Kill(nodetest.ProcessDeath)
		w.askAMS("DELETE", "/jobs/"+own, 200)
		w.askAMS("DELETE", "/jobs/"+lost, 503)
		if got := w.askAMS("DELETE", "/jobs?all=true&scope=fleet", 200); fmt.Sprint(got.Skipped) != "[{region ord}]" {
			t.Errorf("got %+v", got)
		}
	})
}

func TestRedriveReportsTheOldestJobOfAllRegions(t *testing.T) {
	run(t, 1, func(t *testing.T, w *world) {
		first := w.submit(w.iad[0], "first")
		time.Sleep(time.Minute)
		w.finish(first, w.submit(w.ams[0], "second"), w.submit(w.ord[0], "third"))
		q := client.Query{Status: job.Completed, Scope: client.ScopeFleet, Until: time.Now(), Totals: new(client.Totals)}
		for _, err := range w.ams[0].Client().RedriveMatching(t.Context(), q, client.HeaderChanges{}) {
			if err != nil {
				t.Fatal(err)
			}
		}
		if j, _ := w.iad[0].Client().Get(t.Context(), first); q.Totals.Oldest.UnixMilli() != j.CreatedAt {
			t.Errorf("got %v, want %d", q.Totals.Oldest, j.CreatedAt)
		}
	})
}

func TestDeletedJobDoesNotReturnWithADrainedRegion(t *testing.T) {
	eachSize(t, func(t *testing.T, w *world) {
		deleted, kept := w.submit(w.ams[0], "deleted"), w.submit(w.ams[0], "kept")
		w.finish(deleted, kept)
		w.retire()
		time.Sleep(time.Minute)
		if err := w.iad[0].Client().Delete(t.Context(), deleted); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		for _, n := range w.ams {
			n.Start()
		}
		time.Sleep(20 * time.Second)
		w.wantDeleted(deleted)
		w.finish(kept)
	})
}

func TestDeletionByUserHoldsWhenADrainedRegionReturns(t *testing.T) {
	eachSize(t, func(t *testing.T, w *world) {
		deleted, other := w.submit(w.ams[0], "ada"), w.submit(w.ams[0], "bob")
		w.finish(deleted, other)
		w.retire()
		time.Sleep(10 * time.Second)
		q := client.Query{UserID: "ada", Totals: new(client.Totals)}
		for _, err := range w.ord[0].Client().DeleteMatching(t.Context(), q) {
			if err != nil {
				t.Fatal(err)
			}
		}
		if q.Totals.OperationID == "" {
			t.Error("the deletion is not stored")
		}
		for _, n := range w.ams {
			n.Start()
		}
		w.wantDeleted(deleted)
		w.finish(other)
	})
}

func TestCancellationOfARegionSparesTheJobsOfAnother(t *testing.T) {
	run(t, 2, func(t *testing.T, w *world) {
		elsewhere := w.submit(w.iad[0], "ada", delayed)
		w.ams[1].Kill(nodetest.ProcessDeath)
		w.askAMS("POST", "/jobs/cancel?user_id=ada&scope=region", 200)
		stored := 0
		for op := range w.iad[0].Client().Operations(t.Context()) {
			if op.Scope == client.ScopeRegion && op.Region == "ams" {
				stored++
			}
		}
		if stored != 1 {
			t.Errorf("iad has %d operations of ams", stored)
		}
		w.finish(elsewhere)
	})
}

func TestFilterWithAUserCoversTheFleetByDefault(t *testing.T) {
	run(t, 1, func(t *testing.T, w *world) {
		id := w.submit(w.iad[0], "ada", delayed)
		listed := 0
		for j := range w.ams[0].Client().List(t.Context(), client.Query{UserID: "ada"}) {
			if j.JobID == id {
				listed++
			}
		}
		w.askAMS("POST", "/jobs/cancel?user_id=ada", 200)
		if w.finishAs(job.Failed, id); listed != 1 {
			t.Errorf("the list has the job %d times", listed)
		}
	})
}

func TestOperationOfARegionSparesTheJobsThatADrainBringsLater(t *testing.T) {
	run(t, 2, func(t *testing.T, w *world) {
		finished := w.submit(w.ams[0], "finished")
		w.finish(finished)
		waiting := w.submit(w.ams[0], "waiting", func(s *client.Submission) { s.DelayMS = 100_000 })
		w.iad[1].Kill(nodetest.ProcessDeath)
		all := client.Query{All: true}
		for range w.iad[0].Client().CancelMatching(t.Context(), all) { //nolint:revive // it has no job to yield
		}
		for range w.iad[0].Client().DeleteMatching(t.Context(), all) { //nolint:revive // likewise
		}
		w.iad[1].Start()
		time.Sleep(10 * time.Second)
		w.retire()
		w.finish(finished, waiting)
	})
}

func TestOperationOfARegionCoversTheJobsThatADrainHasBrought(t *testing.T) {
	run(t, 2, func(t *testing.T, w *world) {
		var ids []string
		for i := range 8 { // so that each node of iad gets some
			ids = append(ids, w.submit(w.ams[0], fmt.Sprint(i), func(s *client.Submission) { s.DelayMS = 100_000 }))
		}
		w.retire()
		w.iad[1].Kill(nodetest.ProcessDeath)
		cancelled := 0
		for range w.iad[0].Client().CancelMatching(t.Context(), client.Query{All: true}) {
			cancelled++
		}
		w.iad[1].Start()
		if w.finishAs(job.Failed, ids...); cancelled == len(ids) {
			t.Error("the absent node had no job")
		}
	})
}

func TestCancellationOfAJobInAnAbsentRegionSaysThatItIsStored(t *testing.T) {
	run(t, 1, func(t *testing.T, w *world) {
		id := w.submit(w.ams[0], "ada", delayed)
		w.ams[0].Kill(nodetest.ProcessDeath)
		if _, err := w.ord[0].Client().Cancel(t.Context(), id); !strings.Contains(fmt.Sprint(err), "is stored as operation") {
			t.Errorf("got %v", err)
		}
		w.ams[0].Start()
		w.finishAs(job.Failed, id)
	})
}
