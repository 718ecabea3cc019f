package pauses

import (
	"maps"
	"testing"

	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fleetstate"
)

func TestRecordsOfV0130ReturnUnchangedInTheirScope(t *testing.T) {
	forRegions := formerRecords{
		"api.test/in region ams":       {Paused: true, At: 1},
		"other.test/in region iad":     {At: 2},
		`limit "*" "api.test" 0.5 0 0`: {At: 3},
		`limit "ams" "a b" 0 4 9`:      {At: 4},
	}
	forMembers := formerRecords{
		"llm/eu": {Paused: true, At: 5}, "llm/eu/for the fleet": {Paused: true, At: 5}, "llm/gpu@::2": {At: 6},
	}
	maps.Copy(forMembers, forRegions)
	b := NewBridgeV0130(newFakeNode().load(t), fleetstate.PeersV0130{})
	b.merge(forMembers)
	b.merge(formerRecords{`limit "node self" "api.test" 1 0 0`: {At: 7}})
	for scope, want := range map[fanout.Scope]formerRecords{fanout.Region: forMembers, fanout.Fleet: forRegions} {
		if got := b.export(scope); !maps.Equal(got, want) {
			t.Errorf("%s: got %v, want %v", scope, got, want)
		}
	}
}
