package rebalance

import (
	"reflect"
	"testing"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

func TestMergeKeepsTheChangesOfBothCopies(t *testing.T) {
	changes := map[string]func(*store.Handed){
		"a redrive": func(h *store.Handed) { h.State.RedrivenAs = job.ID{2} },
		"a redelivery": func(h *store.Handed) {
			h.Webhook = job.Webhook{State: job.WebhookDelivered, DeliveredAt: 30}
			h.Job.Request.WebhookHeaders = []job.Header{{Name: "X-Token", Value: "new"}}
		},
		"history":          func(h *store.Handed) { h.State.ExpiresAt, h.State.HistoryFrom = 900, 100 },
		"the whole result": func(h *store.Handed) { h.Payload = []byte("whole") },
	}
	with := func(edits ...func(*store.Handed)) store.Handed {
		h := store.Handed{
			Job: &job.Job{ID: job.ID{1}}, Webhook: job.Webhook{State: job.WebhookRejected, FailedAt: 20},
			State: job.State{Status: job.Completed, EndedAt: 10, ExpiresAt: 100, Result: &job.Result{Rest: job.RestInPayload}},
		}
		for _, edit := range edits {
			edit(&h)
		}
		return h
	}
	for local, a := range changes {
		for incoming, b := range changes {
			here, in := with(a), with(b)
			if covers := versionOf(here).covers(versionOf(in)); covers != (local == incoming) {
				t.Errorf("a copy with %s covers one with %s: %v", local, incoming, covers)
			}
			if got, want := merge(here, in), with(a, b); !reflect.DeepEqual(got, want) {
				t.Errorf("%s and %s: got %+v, want %+v", local, incoming, got, want)
			}
		}
	}
}

func TestOfTwoRunsTheCompletedOneWins(t *testing.T) {
	failed := version{EndedAt: 2, ExpiresAt: 900}
	completed := version{EndedAt: 1, ExpiresAt: 100, Completed: true}
	if failed.covers(completed) || !completed.covers(failed) {
		t.Error("the failed run wins")
	}
}
