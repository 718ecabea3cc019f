package fleet_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/internal/api/fleet"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func fleetReport(g *fixture.Regional, name string, header ...string) (report fleet.Report) {
	g.T.Helper()
	got := g.Send("GET", name, "/fleet", "", header...)
	if err := json.Unmarshal([]byte(got.Body), &report); err != nil || got.Status != http.StatusOK {
		g.T.Fatalf("GET /fleet: status %d, %v: %s", got.Status, err, got.Body)
	}
	return report
}

// wantStates checks the state of each region and node. A star marks a node with a load, and an exclamation mark an error.
func wantStates(t *testing.T, report fleet.Report, want string) {
	t.Helper()
	mark := map[bool]string{true: "!"}
	var states []string
	for _, r := range report.Regions {
		states = append(states, fmt.Sprintf("%s=%s%s", r.Name, r.State, mark[r.Error != ""]))
		for _, n := range r.Nodes {
			states = append(states, fmt.Sprintf("(%s=%s%s%s)", n.ID, n.State, map[bool]string{true: "*"}[n.Load != nil], mark[n.Error != ""]))
		}
	}
	if got := strings.Join(states, " "); got != want {
		t.Errorf("the fleet is\n%s, want\n%s", got, want)
	}
}

func TestFleetReportsTheTrafficBetweenOtherRegions(t *testing.T) {
	fixture.InRegions(t, []string{"ord", "iad-1", "iad-2", "ams"}, nil, func(t *testing.T, g *fixture.Regional) {
		g.Respond(nodetest.Status(503), "ord", "ams")
		g.Want(g.Proxy("ord", "GET", fixture.KeyForIAD), 200, "iad", "iad")

		report := fleetReport(g, "ams")
		wantStates(t, report, "ams=live (ams=live*) iad=live (iad-1=live*) (iad-2=live*) ord=live (ord=live*)")
		sent := make(map[string]int64)
		for _, peer := range report.Regions[2].Nodes[0].Load.Peers {
			sent[peer.Region] = peer.Sent
		}
		iad := report.Regions[1].Nodes
		if accepted := iad[0].Load.Accepted + iad[1].Load.Accepted; report.Self != "ams" || accepted != 1 || sent["iad"] != 1 || sent["ams"] != 0 {
			t.Errorf("seen from %s, ord has sent %v and iad has accepted %d", report.Self, sent, accepted)
		}
	})
}

func TestFleetReportsLostNodesAndRegions(t *testing.T) {
	fixture.InRegions(t, []string{"ord-1", "ord-2", "iad"}, nil, func(t *testing.T, g *fixture.Regional) {
		g.Nodes["ord-2"].Stop()
		g.Nodes["iad"].Stop()
		time.Sleep(time.Minute)
		wantStates(t, fleetReport(g, "ord-1"), "iad=down! ord=live (ord-1=live*) (ord-2=down!)")
	})
}

func TestFleetReportDoesNotWaitForAHungRegionOrFailForABrokenOne(t *testing.T) {
	others := func(c *node.Config) {
		c.Regions.Static = append(c.Regions.Static, "broken=http://broken.test", "hung=http://hung.test")
	}
	fixture.InRegions(t, []string{"ord"}, others, func(t *testing.T, g *fixture.Regional) {
		for name, reply := range map[string]nodetest.Reply{"broken.test": nodetest.Status(404), "hung.test": nodetest.Hang()} {
			g.Fleet.Target(name).Answer(func(r nodetest.Request) nodetest.Reply {
				if strings.HasPrefix(r.Path, "/fleet") {
					return reply
				}
				return nodetest.Text(`{"status":"ready"}`)
			})
		}
		time.Sleep(time.Minute)
		began := time.Now()
		wantStates(t, fleetReport(g, "ord"), "broken=live! hung=live! ord=live (ord=live*)")
		if took := time.Since(began); took > 3*time.Second {
			t.Errorf("the report took %v", took)
		}
	})
}

func TestFleetReportNeedsOnlyTheTokenOfTheFirstNode(t *testing.T) {
	const token = "an-api-token-of-the-fleet"
	tokens := func(c *node.Config) { c.Auth.APITokens = []string{token} }
	fixture.InRegions(t, []string{"ord", "iad-1", "iad-2"}, tokens, func(t *testing.T, g *fixture.Regional) {
		wantStates(t, fleetReport(g, "ord", "X-Aqueduct-Token", token), "iad=live (iad-1=live*) (iad-2=live*) ord=live (ord=live*)")
		if got := g.Send("GET", "ord", "/fleet", ""); got.Status != http.StatusUnauthorized {
			t.Errorf("without a token: status %d", got.Status)
		}
	})
}
