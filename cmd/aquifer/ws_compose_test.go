//go:build compose || lint

package main

import (
	"slices"
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/websocket/protocol"
)

// With Valkey the first node may die. With gossip the transcript is on its owner's disk, so all nodes stay up.
func TestComposeSessionResumesAtAnotherNode(t *testing.T) {
	for _, profile := range []string{"gossip", "valkey"} {
		t.Run(profile, func(t *testing.T) {
			f := startFleet(t, profile)
			f.awaitMembers()
			first := connectUntilEchoed(t, "1\n2\n", "--session=demo", "--server="+f.url(0))
			if len(first) != 4 {
				t.Fatalf("%s delivered %+v", f.service(0), first)
			}
			if profile == "valkey" {
				f.docker("kill", f.service(0))
			}
			for i := 1; i < len(f.nodes); i++ {
				// The client has processed only the first ack.
				got := connectUntilEchoed(t, "3\n", "--session=demo", "--server="+f.url(i), "--after="+first[0].StreamID.String())
				missed := first[1:]
				same := func(a, b protocol.Envelope) bool { return transcriptLine(a) == transcriptLine(b) }
				if len(got) != len(missed)+2 || !slices.EqualFunc(got[:len(missed)], missed, same) || string(got[len(got)-1].Payload) != "3" {
					t.Fatalf("%s delivered %+v after %+v", f.service(i), got, first)
				}
				t.Logf("%s replayed %d messages and delivered 2 new ones", f.service(i), len(missed))
				first = append(first, got[len(missed):]...)
			}
			if log := f.docker("logs", "target"); strings.Count(log, `"session_id":"demo"`) != 4 {
				t.Errorf("the backend did not get 4 commands:\n%s", log)
			}
		})
	}
}

// url is the address of a node on this machine.
func (f *fleet) url(i int) string {
	return "http://" + strings.TrimSpace(f.compose(f.t.Context(), "port", f.service(i), "8080"))
}

// awaitMembers waits until every node lists all nodes, so that they agree on the owner of a session.
func (f *fleet) awaitMembers() {
	f.t.Helper()
	for i := range f.nodes {
		var got outcome
		server := f.url(i)
		eventually(f.t, patience, func() string { return got.stdout + got.stderr }, func() bool {
			got = invoke("", "cluster", "members", "--server", server)
			return strings.Contains(got.stdout, f.node(0)) && strings.Contains(got.stdout, f.node(1)) && strings.Contains(got.stdout, f.node(2))
		})
	}
}
