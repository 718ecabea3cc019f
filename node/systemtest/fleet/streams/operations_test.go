package streams_test

import (
	"cmp"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func TestCarriedStreamOutlastsWorkOnItsNodes(t *testing.T) {
	fill := func(n *nodetest.Node) { n.Disk.Resize(n.Disk.Used() + 1<<20) }
	path := filepath.Join(t.TempDir(), "aquifer.yaml")
	setBackend := func(host string) {
		if err := os.WriteFile(path, []byte("routes: {api: {urls: [http://"+host+"]}}"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	fromFile := func(c *node.Config) {
		loaded, _, err := node.FromEnv([]string{"CONFIG_PATH=" + path}, "node")
		if err != nil {
			t.Fatal(err)
		}
		c.ConfigPath, c.Routes, c.Targets = path, loaded.Routes, loaded.Targets
	}
	cases := map[string]func(s *scene){
		"carrier stops":       func(s *scene) { s.carriers[1].Stop() },
		"carrier's disk full": func(s *scene) { fill(s.carriers[1]) },
		"owner's disk full":   func(s *scene) { fill(s.owner) },
		"backend removed": func(s *scene) {
			setBackend("target.test")
			for _, n := range s.Nodes {
				if err := n.ReloadFile(); err != nil {
					s.T.Error(err)
				}
			}
		},
	}
	for name, work := range cases {
		t.Run(name, func(t *testing.T) {
			setBackend("gpu.test")
			play(t, "static", func(t *testing.T, s *scene) {
				c := s.ask(s.carriers[1], "ada", 200)
				time.Sleep(time.Second)
				work(s)
				wantWhole(t, 200, c)
				if carrierOf(c) == "" {
					t.Error("no node has carried the call")
				}
				for _, n := range s.Nodes {
					n.Disk.Resize(1 << 40)
				}
				s.wantUsage("ada", 1, 200)
			}, fromFile)
		})
	}
}

func TestOfferedStreamMayGoToAnotherRegion(t *testing.T) {
	fixture.PlaySpill(t, []string{"ord-1", "ord-2", "iad"}, func(t *testing.T, s *fixture.SpillFleet) {
		for _, region := range []string{"ord", "iad"} {
			s.GPUs[region].Stop()
		}
		stopNear := fixture.StartServer(t, s.Fleet, "gpu-ord.test", new(model).ServeHTTP)
		defer fixture.StartServer(t, s.Fleet, "gpu-iad.test", new(model).ServeHTTP)()
		time.Sleep(10 * time.Second)
		askBoth := func(region string) (carriers string) {
			for _, name := range []string{"ord-1", "ord-2"} {
				url := s.Nodes[name].URL() + "/via/api/v1/chat/completions"
				c := s.StartCallTo(http.MethodPost, url, strings.NewReader(question), "Tokens", "50")
				wantWhole(t, 50, c)
				if by := cmp.Or(c.ServedBy(), "ord"); by != region {
					t.Errorf("%s has served the call; want %s", by, region)
				}
				carriers += carrierOf(c)
			}
			return carriers
		}
		if askBoth("ord") == "" {
			t.Error("no node has carried a call in its own region")
		}
		stopNear()
		if by := askBoth("iad"); by != "" {
			t.Errorf("%s has carried a call to another region", by)
		}
	})
}
