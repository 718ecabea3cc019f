package main

import (
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/testkit/harness"
)

func TestLedgerKeepsTheFirstAcknowledgement(t *testing.T) {
	l, at := newLedger(), time.Unix(1000, 0)
	l.send("k", "ada", at, at)
	l.record("k", harness.Accepted, event{Job: "job-1", Node: "n1", At: at.Add(time.Second)})
	l.record("k", harness.Accepted, event{Job: "job-2", Node: "n2", At: at.Add(2 * time.Second)})
	if e := l.entry(0); e.Job != "job-1" || e.Owner != "n1" || !e.Acked.Equal(at.Add(time.Second)) {
		t.Errorf("%+v", e)
	}
}

func TestLedgerCountsStrays(t *testing.T) {
	l := newLedger()
	l.record("nobody's", harness.Called, event{})
	l.record("nobody's", harness.Delivered, event{})
	if l.Strays() != 2 {
		t.Errorf("%d strays", l.Strays())
	}
}
