package fleet_test

import (
	"encoding/json"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/node/internal/api/fleet"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func TestFleetReportsTheCallsThatOtherRegionsHaveServed(t *testing.T) {
	fixture.PlaySpill(t, fixture.ThreeRegions(), func(t *testing.T, s *fixture.SpillFleet) {
		s.GPUs["ord"].Stop()
		countCrossed(t, s.StartCalls(2))
		s.GPUs["iad"].Stop()
		s.StartVia().WantFrom(t, "ams") // iad declines it

		var report fleet.Report
		if err := json.Unmarshal([]byte(s.StartViaRequest(http.MethodGet, "/fleet", "").Want(t, http.StatusOK, "").Body), &report); err != nil {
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
	fixture.PlaySpill(t, fixture.ThreeRegions(), func(t *testing.T, s *fixture.SpillFleet) {
		warnings := slices.DeleteFunc(s.Node.Log(), func(line string) bool { return !strings.Contains(line, "route lists an unknown region") })
		if len(warnings) != 1 || !strings.Contains(warnings[0], "amz") {
			t.Errorf("the warnings are %q, want one about amz", warnings)
		}
	}, fixture.SpillTo("ord", "iad", "amz"))
}
