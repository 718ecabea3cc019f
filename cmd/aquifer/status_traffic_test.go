package main

import (
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/node/client"
)

func TestStatusOpensWithTheTrafficAndKeepsAClientsTextHarmless(t *testing.T) {
	row := client.TrafficRow{Name: "Bot\x1b[2J\t"}
	row.Requests, row.Sent, row.GaveUp, row.BackendSeconds, row.UnsentSeconds, row.WaitSeconds = 30, 10, 20, 4, 8, 5
	rows := []client.TrafficRow{row}
	s := nodeStatus{Traffic: client.TrafficReport{MissingNodes: []string{"b"}, Routes: []client.RouteTraffic{
		{Name: "blog", Summary: "blog keeps up.", Total: row.Counts, Kinds: rows},
		{Name: "forge", Summary: "forge is overloaded by " + row.Name, OverloadedSince: 1, Total: row.Counts, Agents: rows},
	}}}
	const want = `blog keeps up.
forge is overloaded by Bot\x1b[2J\t
These figures lack the requests of b.

TOP    AT forge IN 5 MINUTES  BACKEND TIME  DEMAND  REQUESTS  COST    WAIT    GAVE UP  REJECTED
agent  Bot\x1b[2J\t           100%          100%    30        0.40 s  0.50 s  20       0

node `
	if got := s.format("http://node"); !strings.HasPrefix(got, want) {
		t.Errorf("got\n%s", got)
	}
}
