package nodetest_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
)

func (s *stage) wantModelIDs(want string) *viaCall {
	s.t.Helper()
	c := s.startViaRequest(http.MethodGet, "/via/api/v1/models", "").want(s.t, http.StatusOK, "")
	var list struct{ Data []struct{ ID string } }
	if err := json.Unmarshal([]byte(c.body), &list); err != nil || fmt.Sprint(list.Data) != want {
		s.t.Errorf("the models are %s, want %s", c.body, want)
	}
	return c
}

func TestViaListsTheModelsOfTheRegionsThatACallMayReach(t *testing.T) {
	playSpill(t, threeRegions(), func(t *testing.T, s *spillFleet) {
		s.wantModelIDs("[{ams} {iad} {ord}]")
		s.startViaRequest(http.MethodGet, "/via/api/v1/models/ams", "").want(t, http.StatusOK, `"id":"ams"`)
		s.at("iad").wantModelIDs("[{iad} {ord}]") // ord does not pass on those of ams
		s.at("ams").wantModelIDs("[{ams}]")

		s.Net.Cut(s.node.Machine, s.nodes["iad"].Machine)
		if c := s.wantModelIDs("[{ams} {ord}]"); c.took > 3*time.Second {
			t.Errorf("at the cut, the list took %v", c.took)
		}
		if c := s.wantModelIDs("[{ams} {ord}]"); c.took > 200*time.Millisecond {
			t.Errorf("after the cut, the list took %v", c.took)
		}
		s.Net.Heal(s.node.Machine, s.nodes["iad"].Machine)
	}, func(c *node.Config) {
		spillTo(map[string][]string{"ord": {"all"}, "iad": {"ord"}}[c.Regions.Self]...)(c)
		own := &(*c.Routes["api"].Backends)[0]
		own.Models = map[string]string{c.Regions.Self: c.Regions.Self}
	})
}
