package main

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/testkit/harness"
	"github.com/aquifer-fleet/aquifer/node"
)

func TestSharedLimitIsJudgedInEverySecond(t *testing.T) {
	l, at := newLedger(), time.Unix(1000, 0)
	l.send("k", "ada", at, at)
	for _, ms := range []time.Duration{1400, 0, 600, 900, 1100, 1599, 1600} {
		l.record("k", harness.Called, event{At: at.Add(ms * time.Millisecond), Node: "n1"})
	}
	for range 9 {
		l.record("k", harness.Called, event{At: at.Add(5 * time.Second), Node: "n2"})
	}
	peak := l.peakRate([]disturbance{{What: targetsCutCause, Place: "n2", From: at, Until: at.Add(5 * time.Second)}})
	if peak != 5 {
		t.Fatalf("got a peak of %d, want 5", peak)
	}
	for limit, faults := range map[int]int{0: 0, 1: 1, 2: 0} {
		a := account{PeakRPS: peak}
		if a.checkSharedLimit(limit, 3); len(a.faults) != faults {
			t.Errorf("a limit of %d: got %q", limit, a.faults)
		}
	}
}

func TestSharedLimitIsConfigured(t *testing.T) {
	dir := t.TempDir()
	m := &member{Supervisor: &harness.Supervisor{Dir: dir}}
	w := &testbed{sharedRPS: 50, members: []*member{m}}
	if err := w.shareLimit("target.test:8080"); err != nil {
		t.Fatal(err)
	}
	cfg, _, err := node.FromEnv([]string{"CONFIG_PATH=" + filepath.Join(dir, "config.yaml")}, "node")
	if got := cfg.Targets.Hosts["target.test:8080"]; err != nil || !got.Shared || got.RPS != 50 || got.MaxConcurrent != 256 {
		t.Errorf("got %+v, %v", got, err)
	}
}
