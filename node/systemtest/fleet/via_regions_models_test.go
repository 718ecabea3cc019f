package fleet_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func wantModelIDs(s *fixture.Stage, want string) *fixture.ViaCall {
	s.T.Helper()
	c := s.StartViaRequest(http.MethodGet, "/via/api/v1/models", "").Want(s.T, http.StatusOK, "")
	var list struct{ Data []struct{ ID string } }
	if err := json.Unmarshal([]byte(c.Body), &list); err != nil || fmt.Sprint(list.Data) != want {
		s.T.Errorf("the models are %s, want %s", c.Body, want)
	}
	return c
}

func TestViaListsTheModelsOfTheRegionsThatACallMayReach(t *testing.T) {
	fixture.PlaySpill(t, fixture.ThreeRegions(), func(t *testing.T, s *fixture.SpillFleet) {
		wantModelIDs(s.Stage, "[{ams} {iad} {ord}]")
		s.StartViaRequest(http.MethodGet, "/via/api/v1/models/ams", "").Want(t, http.StatusOK, `"id":"ams"`)
		wantModelIDs(s.At("iad"), "[{iad} {ord}]") // ord does not pass on those of ams
		wantModelIDs(s.At("ams"), "[{ams}]")

		s.Net.Cut(s.Node.Machine, s.Nodes["iad"].Machine)
		if c := wantModelIDs(s.Stage, "[{ams} {ord}]"); c.Took > 3*time.Second {
			t.Errorf("at the cut, the list took %v", c.Took)
		}
		if c := wantModelIDs(s.Stage, "[{ams} {ord}]"); c.Took > 200*time.Millisecond {
			t.Errorf("after the cut, the list took %v", c.Took)
		}
		s.Net.Heal(s.Node.Machine, s.Nodes["iad"].Machine)
	}, func(c *node.Config) {
		fixture.SpillTo(map[string][]string{"ord": {"all"}, "iad": {"ord"}}[c.Regions.Self]...)(c)
		own := &c.Routes["api"].Backends[0]
		own.Models = map[string]string{c.Regions.Self: c.Regions.Self}
	})
}
