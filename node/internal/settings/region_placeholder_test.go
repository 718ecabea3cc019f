package settings_test

import (
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/node"
)

const regionalBackend = `routes: {llm: {backends: [{url: "http://{region}.gpu.internal:8000"}]}}`

func TestBackendURLNamesTheNodesRegion(t *testing.T) {
	for _, variable := range []string{"AQUIFER_REGION", "FLY_REGION"} {
		c := mustConfig(t, "CONFIG_PATH="+writeFile(t, regionalBackend), variable+"=ams")
		if got := c.Routes["llm"].Backends[0].URL; got != "http://ams.gpu.internal:8000" {
			t.Errorf("with %s, the URL is %q", variable, got)
		}
	}
}

func TestRegionInABackendURLNeedsARegion(t *testing.T) {
	_, _, err := node.FromEnv([]string{"CONFIG_PATH=" + writeFile(t, regionalBackend)}, "host-1")
	if err == nil || strings.Count(err.Error(), "routes.llm.backends[0].url") != 1 || !strings.Contains(err.Error(), "needs AQUIFER_REGION") {
		t.Errorf("got %v, want one error that names the URL and the setting", err)
	}
}
