package main

import (
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/testkit/harness"
)

func TestBacklogVerdictCountsEachFault(t *testing.T) {
	r := &backlogRun{ledger: harness.NewLedger[backlogJob, event](0), lostAt: time.Unix(100, 0)}
	add := func(j backlogJob, calledAt ...int64) {
		n := r.ledger.Add(j)
		for _, at := range calledAt {
			r.ledger.Record(n, harness.Called, event{At: time.Unix(at, 0), Job: j.id})
		}
	}
	add(backlogJob{})
	add(backlogJob{id: "waits", delayed: true})
	add(backlogJob{id: "held twice", delayed: true})
	add(backlogJob{id: "gone", delayed: true})
	add(backlogJob{id: "early", delayed: true}, 1)
	add(backlogJob{id: "never ran"})
	add(backlogJob{id: "repeated"}, 1, 160)
	add(backlogJob{id: "interrupted", orderKey: "a"}, 100, 160)
	add(backlogJob{id: "overtakes", orderKey: "a"}, 150)
	add(backlogJob{id: "unrelated", orderKey: "b"}, 1)
	want := backlogFaults{lost: 2, heldTwice: 1, early: 1, repeated: 1, reordered: 1}
	if got := r.countFaults(map[string]int{"waits": 1, "held twice": 2}); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}
