package main

import (
	"fmt"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/testkit/harness"
)

// targetsCutCause names the disturbance in which a node cannot reach the target.
const targetsCutCause = "targets cut"

// shareLimit gives the target a rate limit that all nodes share. It does nothing without --shared-rps.
func (w *testbed) shareLimit(host string) error {
	if w.sharedRPS == 0 {
		return nil
	}
	config := fmt.Sprintf("%supstreams:\n  %q:\n    rps: %d\n    shared: true\n", rates, host, w.sharedRPS)
	for _, m := range w.members {
		if err := m.WriteConfig(config); err != nil {
			return err
		}
	}
	return nil
}

// peakRate returns the most requests that the target received in any second. It omits the requests of a node that was cut off
// from the target, because the network delivers those requests together when it heals.
func (l *ledger) peakRate(disturbed []disturbance) int {
	var arrivals []time.Time
	for _, e := range l.snapshot() {
		for _, c := range e.Calls {
			if !slices.ContainsFunc(disturbed, func(d disturbance) bool { return d.What == targetsCutCause && d.interrupts(c) }) {
				arrivals = append(arrivals, c.At)
			}
		}
	}
	slices.SortFunc(arrivals, time.Time.Compare)
	return harness.PeakPerSecond(arrivals, func(at time.Time) int64 { return int64(at.Sub(arrivals[0])) })
}

// checkSharedLimit requires that no second had more requests than the shared limit plus one for each node. A limit of 0 is no
// limit.
func (a *account) checkSharedLimit(limit, nodes int) {
	if limit > 0 && a.PeakRPS > limit+nodes {
		a.fault("the target got %d requests in one second, the limit is %d plus one for each of %d nodes", a.PeakRPS, limit, nodes)
	}
}
