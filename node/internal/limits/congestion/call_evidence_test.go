package congestion

import (
	"testing"
	"time"
)

// Calls of an unknown duration may be long polls, which need no worker.
func TestLingeringCallsAreNoPartOfTheProvenConcurrency(t *testing.T) {
	const took = 100 * time.Millisecond
	var p Plain
	now := time.Unix(1e9, 0)
	for range 30 {
		p.Start(&Call{Kind: 1, Cost: took}, now)
	}
	for range 2 * roundCalls {
		now = now.Add(took)
		c := &Call{Kind: 2, Cost: took, Usual: took, Longest: took}
		p.Start(c, now)
		p.Done(c, Served, now.Add(took))
	}
	if p.proof.proven != 1 {
		t.Errorf("one call at a time has proven a concurrency of %.1f", p.proof.proven)
	}
}
