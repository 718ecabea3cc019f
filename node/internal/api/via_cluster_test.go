package api

import (
	"testing"

	"github.com/aquifer-fleet/aquifer/cluster"
)

func TestFirstStepOfACall(t *testing.T) {
	search, forward := cluster.Hop{Forwarded: true}, cluster.Hop{Forwarded: true, Decide: true}
	for _, c := range []struct {
		name    string
		state   viaState
		step    viaStep
		mayMove bool
	}{
		{"single node", viaState{resumes: true}, serveHere, false},
		{"forwarded to a single node", viaState{hop: forward}, serveHere, false},
		{"new call", viaState{clustered: true}, toOwner, true},
		{"new call during a drain", viaState{clustered: true, draining: true}, toOwner, true},
		{"retry", viaState{clustered: true, resumes: true}, toHolder, true},
		{"retry during a drain", viaState{clustered: true, resumes: true, draining: true}, serveHere, true},
		{"repeat at a closed node", viaState{clustered: true, draining: true, onlyJoins: true}, serveHere, false},
		{"forwarded retry", viaState{clustered: true, resumes: true, hop: forward}, toOwner, false},
		{"search during a drain", viaState{clustered: true, resumes: true, draining: true, hop: search}, toOwner, false},
		{"search after a restart", viaState{clustered: true, resumes: true, hop: search}, orphanGone, false},
	} {
		if step, mayMove := c.state.firstStep(), c.state.mayMove(); step != c.step || mayMove != c.mayMove {
			t.Errorf("%s: got step %d and mayMove %t, want %d and %t", c.name, step, mayMove, c.step, c.mayMove)
		}
	}
}
