package replication_test

import (
	"errors"
	"testing"

	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/job"
)

func TestCancellationOnAnEmptyDiskWaitsForValkey(t *testing.T) {
	w := newWorld(t)
	a, delayed := w.start("a"), w.job("u", "k")
	delayed.DelayMS = 3_600_000
	id := a.submit(delayed, "replicated")
	a.stop()
	a.dir = t.TempDir()
	a.cable.cut()
	a.run()
	cancelled := func() bool {
		_, err := a.Cancel(t.Context(), id)
		if e, ok := errors.AsType[*client.Error](err); ok && e.Status != 503 {
			t.Fatalf("got %v, want 200 or 503", err)
		}
		return err == nil
	}
	if cancelled() {
		t.Fatal("cancelled without Valkey")
	}
	q := client.Query{UserID: "u"}
	var last error
	for _, err := range a.CancelMatching(t.Context(), q) {
		last = err
	}
	// Only this disk has the operation, so the job would run after another start on an empty one.
	if skipped, ok := errors.AsType[*client.SkippedNodesError](last); !ok || skipped.OperationID == "" {
		t.Errorf("a cancellation by filter returned %v, want a stored operation whose jobs may still run", last)
	}
	a.cable.mend()
	w.until("the job is cancelled", func() bool { j, _ := a.Get(t.Context(), id); return j.Reason == job.ReasonCancelled })
}

func TestCancellationIsConfirmedOnlyWithItsCopy(t *testing.T) {
	w := newWorld(t)
	a := w.start("a")
	a.pause()
	id := a.submit(w.job("u", "k"), "replicated")
	a.cable.cut()
	if _, err := a.Cancel(t.Context(), id); err == nil {
		t.Error("confirmed without Valkey")
	}
	a.cable.mend()
	w.until("the cancellation is confirmed", func() bool { _, err := a.Cancel(t.Context(), id); return err == nil })
	if w.field(id, "finished") == "0" {
		t.Error("the copy is unfinished")
	}
}

// A node may adopt and finish a job after a lookup has asked it. A node that does not ask it at all has the same view.
func TestJobThatHasJustFinishedOnAnotherNodeIsNotMissing(t *testing.T) {
	w := newWorld(t)
	a, b := w.start("a"), w.start("b")
	id := a.submit(w.job("u", "k"), "replicated")
	w.until("the copy is finished", func() bool { return w.field(id, "finished") == "1" })
	_, err := b.Cancel(t.Context(), id)
	if e, ok := errors.AsType[*client.Error](err); !ok || e.Status != 503 {
		t.Errorf("got %v, want 503", err)
	}
}
