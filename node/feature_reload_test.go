package node

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/node/fault"
)

func TestReloadRouteReportsTheOutcome(t *testing.T) {
	path := writeFile(t, "")
	n := runWith(t, "CONFIG_PATH="+path)
	write := func(text string) {
		t.Helper()
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("defaults: {rps: 1}\nroutes: {first: {url: 'http://a.test', max_concurrent: 5}}")
	got, err := n.Client().Reload(t.Context())
	if err != nil || got.Node != n.cfg.NodeID || !slices.Equal(got.Sources, []string{"config"}) || len(got.Warnings) != 1 {
		t.Errorf("got %+v, %v", got, err)
	}
	write("routes: {second: {url: 'http://a.test', rps: fast}}")
	if _, err := n.Client().Reload(t.Context()); !fault.Is(err, fault.Mismatch) || !strings.Contains(err.Error(), "routes.second.rps") {
		t.Errorf("got %v", err)
	}
	if routes := n.via.Load().Routes(); len(routes) != 1 || routes["first"] == nil {
		t.Errorf("the routes are %v", routes)
	}
}

func TestReloadRouteWithoutAFile(t *testing.T) {
	if status, body := callWith(t, runWith(t), "", "POST /reload", ""); status != 422 || !strings.Contains(body, "--config") {
		t.Errorf("got %d %s", status, body)
	}
}
