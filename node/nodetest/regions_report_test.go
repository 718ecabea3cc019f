package nodetest_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/internal/httpapi/fleet"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

func (g *regional) report(name string, header ...string) (report fleet.Report) {
	g.t.Helper()
	got := g.send("GET", name, "/fleet", "", header...)
	if err := json.Unmarshal([]byte(got.body), &report); err != nil || got.status != http.StatusOK {
		g.t.Fatalf("GET /fleet: status %d, %v: %s", got.status, err, got.body)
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
	inRegions(t, []string{"ord", "iad-1", "iad-2", "ams"}, nil, func(t *testing.T, g *regional) {
		g.respond(nodetest.Status(503), "ord", "ams")
		g.want(g.proxy("ord", "GET", keyForIAD), 200, "iad", "iad")

		report := g.report("ams")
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
	inRegions(t, []string{"ord-1", "ord-2", "iad"}, nil, func(t *testing.T, g *regional) {
		g.nodes["ord-2"].Stop()
		g.nodes["iad"].Stop()
		time.Sleep(time.Minute)
		wantStates(t, g.report("ord-1"), "iad=down! ord=live (ord-1=live*) (ord-2=down!)")
	})
}

func TestFleetReportDoesNotWaitForAHungRegionOrFailForAnOlderOne(t *testing.T) {
	others := func(c *node.Config) {
		c.Regions.Static = append(c.Regions.Static, "old=http://old.test", "hung=http://hung.test")
	}
	inRegions(t, []string{"ord"}, others, func(t *testing.T, g *regional) {
		for name, reply := range map[string]nodetest.Reply{"old.test": nodetest.Status(404), "hung.test": nodetest.Hang()} {
			g.fleet.Target(name).Answer(func(r nodetest.Request) nodetest.Reply {
				if strings.HasPrefix(r.Path, "/fleet") {
					return reply
				}
				return nodetest.Text(`{"status":"ready"}`)
			})
		}
		time.Sleep(time.Minute)
		began := time.Now()
		wantStates(t, g.report("ord"), "hung=live! old=live ord=live (ord=live*)")
		if took := time.Since(began); took > 3*time.Second {
			t.Errorf("the report took %v", took)
		}
	})
}

func TestFleetReportNeedsOnlyTheTokenOfTheFirstNode(t *testing.T) {
	const token = "an-api-token-of-the-fleet"
	tokens := func(c *node.Config) { c.Auth.APITokens = []string{token} }
	inRegions(t, []string{"ord", "iad-1", "iad-2"}, tokens, func(t *testing.T, g *regional) {
		wantStates(t, g.report("ord", "X-Aqueduct-Token", token), "iad=live (iad-1=live*) (iad-2=live*) ord=live (ord=live*)")
		if got := g.send("GET", "ord", "/fleet", ""); got.status != http.StatusUnauthorized {
			t.Errorf("without a token: status %d", got.status)
		}
	})
}
