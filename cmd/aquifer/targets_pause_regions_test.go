package main

import (
	"testing"

	"github.com/aquifer-fleet/aquifer/node/client"
)

func TestDrainDependsOnOtherRegions(t *testing.T) {
	for _, c := range []struct {
		backend, state string
		ends, fails    bool
	}{
		{"gpu", "paused", true, false},
		{"gpu", "draining", false, false},
		{"gpu", "running", true, true},
		{"gpu", "unknown", true, true},
		{"other", "running", true, false},
	} {
		list := client.TargetList{
			Backends:     []client.BackendState{{Name: "gpu", State: "paused"}},
			OtherRegions: []client.RegionBackend{{Region: "ams", BackendState: client.BackendState{Name: c.backend, State: c.state}}},
		}
		if _, ends, err := drainProgress(list, list); ends != c.ends || (err != nil) != c.fails {
			t.Errorf("%+v: got %v, %v", c, ends, err)
		}
	}
}
