package nodetest_test

import (
	"encoding/json"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/node/internal/httpapi/fleet"
)

func TestFleetReportsTheCallsThatOtherRegionsHaveServed(t *testing.T) {
	playSpill(t, threeRegions(), func(t *testing.T, s *spillFleet) {
		s.gpus["ord"].Stop()
		countCrossed(t, s.startCalls(2))
		s.gpus["iad"].Stop()
		s.startVia().wantFrom(t, "ams") // iad declines it

		var report fleet.Report
		if err := json.Unmarshal([]byte(s.startViaRequest(http.MethodGet, "/fleet", "").want(t, http.StatusOK, "").body), &report); err != nil {
			t.Fatal(err)
		}
		ord := slices.IndexFunc(report.Regions, func(r fleet.Region) bool { return r.Name == "ord" })
		sent := make(map[string]int64)
		for _, peer := range report.Regions[ord].Nodes[0].Load.Peers {
			sent[peer.Region] = peer.Sent
		}
		if want := map[string]int64{"iad": 2, "ams": 1}; !maps.Equal(sent, want) {
			t.Errorf("ord has sent %v, want %v", sent, want)
		}
	})
}

func TestNodeWarnsOfARegionThatTheFleetLacks(t *testing.T) {
	playSpill(t, threeRegions(), func(t *testing.T, s *spillFleet) {
		warnings := slices.DeleteFunc(s.node.Log(), func(line string) bool { return !strings.Contains(line, "route lists an unknown region") })
		if len(warnings) != 1 || !strings.Contains(warnings[0], "amz") {
			t.Errorf("the warnings are %q, want one about amz", warnings)
		}
	}, spillTo("ord", "iad", "amz"))
}
