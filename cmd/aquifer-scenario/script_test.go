package main

import (
	"context"
	"errors"
	"slices"
	"testing"

	"github.com/aquifer-fleet/aquifer/internal/testkit/harness"
)

func TestScriptContinuesAfterAnExpectationAndStopsAfterAnError(t *testing.T) {
	w, stop := &testbed{ledger: newLedger()}, errors.New("stop")
	unmet := func(text string) step { return w.expect(func(context.Context) error { return errors.New(text) }) }
	a, err := w.runScript(t.Context(), []step{unmet("first"), unmet("second"), do(func() error { return stop }), unmet("third")})
	if want := []string{"first", "second", "no job was accepted"}; !errors.Is(err, stop) || !slices.Equal(a.faults, want) {
		t.Errorf("faults %q, %v; want %q", a.faults, err, want)
	}
}

func TestBatchChecksOnlyItsOwnJobs(t *testing.T) {
	w := &testbed{ledger: newLedger()}
	copied, local := w.newBatch("copied", 2), w.newBatch("local", 2)
	for _, b := range []*batch{copied, local} {
		for i := range b.size {
			w.ledger.send(b.key(i), "ada", at(0), at(0))
			w.ledger.record(b.key(i), harness.Accepted, event{Replicated: b == copied})
		}
	}
	err := inOrder(copied.allReplicated(), local.noneReplicated(), copied.noneReplicated(), local.allReplicated())(t.Context())
	want := []string{"2 of 2 copied jobs were called replicated, the limit is 0", "2 of 2 local jobs were not replicated, the limit is 0"}
	if err != nil || !slices.Equal(w.unmet, want) {
		t.Errorf("unmet %q, %v; want %q", w.unmet, err, want)
	}
}

func TestOnlyA503WithRetryAfterCountsAsDeferred(t *testing.T) {
	w := &testbed{ledger: newLedger()}
	w.ledger.send("k", "ada", at(0), at(0))
	w.ledger.fail("503")
	if w.onlyDeferred(t.Context()) == nil {
		t.Error("a 503 without Retry-After passed")
	}
	w.ledger.note("k", func(e *submission) { e.Deferred++ })
	if err := w.onlyDeferred(t.Context()); err != nil {
		t.Error(err)
	}
}
