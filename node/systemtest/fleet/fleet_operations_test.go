package fleet_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func isolate(s *fixture.SpillFleet, name string, change func(a, b *nodetest.Machine)) {
	for other, n := range s.Nodes {
		if other != name {
			change(n.Machine, s.Nodes[name].Machine)
		}
	}
}

func clusterOf(s *fixture.SpillFleet, name string) *client.Cluster {
	s.T.Helper()
	h, err := s.Nodes[name].Client().Health(s.T.Context())
	if err != nil {
		s.T.Fatal(err)
	}
	return h.Cluster
}

func TestUsageCoversTheFleetThroughAPartition(t *testing.T) {
	fixture.PlaySpill(t, []string{"ord-1", "ord-2", "iad", "ams"}, func(t *testing.T, s *fixture.SpillFleet) {
		s.GPUs["ord"].Stop()
		s.Answer("iad", fixture.TenTokens())
		s.Answer("ams", fixture.TenTokens())
		s.StartCountedCall().Want(t, 200, "") // it crosses, and counts once
		time.Sleep(3 * time.Second)
		isolate(s, "ams", s.Net.Cut)
		s.At("ams").StartCountedCall().Want(t, 200, "")
		if missing := fixture.WantUsage(t, s.Node, 1, 0).MissingRegions; !slices.Equal(missing, []string{"ams"}) {
			t.Errorf("missing regions: %v", missing)
		}
		fixture.WantUsage(t, s.Nodes["ams"], 2, 0)
		isolate(s, "ams", s.Net.Heal)
		time.Sleep(15 * time.Second)
		for name, n := range s.Nodes {
			if missing := fixture.WantUsage(t, n, 2, 0).MissingRegions; missing != nil {
				t.Errorf("%s misses %v", name, missing)
			}
		}
	})
}

func TestDailyLimitCoversRunningAndFinishedCallsOfOtherRegions(t *testing.T) {
	limit := func(c *node.Config) {
		r := c.Routes["api"]
		r.Users = map[string]node.UserLimits{"*": {TokensPerDay: new(int64(500))}}
		c.Routes["api"] = r
	}
	fixture.PlaySpill(t, []string{"ord-1", "ord-2", "iad-1", "iad-2", "ams"}, func(t *testing.T, s *fixture.SpillFleet) {
		call := func(name string) *fixture.ViaCall {
			const body = `{"model":"small","max_tokens":500,"messages":[{"role":"user","content":"hi"}]}`
			return s.At(name).StartViaRequest("POST", "/via/api/chat/completions", body, "X-Aqueduct-User-Id", "ada")
		}
		s.Answer("ord", fixture.TenTokens().Body(`{"choices":[{}],"usage":{"prompt_tokens":100,"completion_tokens":400}}`).Late(20*time.Second))
		first := call("ord-1")
		time.Sleep(3 * time.Second)
		during := call("iad-2")
		first.Want(t, 200, "")
		during.Want(t, 429, "tokens_per_day")
		call("ams").Want(t, 429, "tokens_per_day")
		s.WantExecuted("ord 1, iad 0, ams 0")
	}, limit)
}

func TestFleetReloadReportsOnEachNode(t *testing.T) {
	dir := t.TempDir()
	write := func(name, text string) {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Error(err)
		}
	}
	ownFile := func(c *node.Config) {
		c.ConfigPath = filepath.Join(dir, c.NodeID)
		write(c.NodeID, "defaults: {rps: 7} # "+c.NodeID)
	}
	fixture.PlaySpill(t, []string{"ord-1", "ord-2", "iad-1", "iad-2", "iad-3", "ams"}, func(t *testing.T, s *fixture.SpillFleet) {
		local, err := s.Node.Client().Reload(t.Context())
		if err != nil || !strings.Contains(fmt.Sprint(local.Warnings), "differs from that of ord-2") {
			t.Errorf("got %+v, %v", local, err)
		}
		if got := clusterOf(s, "ord-2").DifferingIDs; !slices.Equal(got, []string{"ord-1"}) {
			t.Errorf("ord-2 differs from %v", got)
		}
		if _, _, metrics := s.Send("GET", "/metrics", nil, nil); !strings.Contains(metrics, "aquifer_cluster_differing_members 1") {
			t.Error("the metrics lack the member that differs")
		}
		write("iad-2", "defaults: {rps: many}")
		s.Nodes["iad-3"].Kill(nodetest.PowerCut)
		isolate(s, "ams", s.Net.Cut)
		time.Sleep(5 * time.Second)
		all, err := s.Node.Client().ReloadFleet(t.Context())
		var got []string
		for _, n := range all.Nodes {
			got = append(got, fmt.Sprint(n.Region, "/", n.Node, " ", n.Error == ""))
		}
		want := []string{"ams/ false", "iad/iad-1 true", "iad/iad-2 false", "iad/iad-3 false", "ord/ord-1 true", "ord/ord-2 true"}
		if !slices.Equal(got, want) || !strings.Contains(all.Nodes[2].Error, "many") {
			t.Errorf("got %+v, %v", all, err)
		}
		if got := clusterOf(s, "ord-2").DifferingIDs; got != nil {
			t.Errorf("ord-2 still differs from %v", got)
		}
		write("iad-2", "defaults: {rps: 7}")
		if err := s.Nodes["iad-2"].ReloadFile(); err != nil || clusterOf(s, "iad-1").DifferingIDs != nil {
			t.Errorf("after the repair: %v, %+v", err, clusterOf(s, "iad-1"))
		}
	}, ownFile)
}

func TestStaticClusterListsADeadMemberAsOffline(t *testing.T) {
	fixture.PlaySpill(t, []string{"ord-1", "ord-2", "ams"}, func(t *testing.T, s *fixture.SpillFleet) {
		s.Nodes["ord-2"].Kill(nodetest.PowerCut)
		s.Until(15*time.Second, "offline", func() bool { return clusterOf(s, "ord-1").Nodes[1].State == "offline" })
		s.Nodes["ord-2"].Start()
		s.Until(15*time.Second, "active", func() bool { return clusterOf(s, "ord-1").Nodes[1].State == "active" })
		if got := clusterOf(s, "ord-1").Algorithm; got != "rendezvous" {
			t.Errorf("the algorithm is %s", got)
		}
	})
}

func TestDrainReturnsWaitingCallsToTheirRegion(t *testing.T) {
	for _, drained := range []string{"http://gpu-ams.test", "api"} {
		fixture.PlaySpill(t, fixture.ThreeRegions(), func(t *testing.T, s *fixture.SpillFleet) {
			s.Answer("ams", nodetest.Text("ams").Late(10*time.Second))
			s.GPUs["ord"].Stop()
			setPausedAt(s, "ord", "region:iad", true)
			calls := <-steadily(s.Stage, 2*fixture.GPUSlots, time.Second)
			time.Sleep(4 * time.Second)
			setPausedAt(s, "ord", "region:iad", false)
			setPausedAt(s, "ams", drained, true)
			time.Sleep(4 * time.Second)
			s.WantExecuted("ord 0, iad 8, ams 8")
			countCrossed(t, calls)
		})
	}
}

func TestCallWaitsForTheResumeInTheOnlyRegionWithItsModel(t *testing.T) {
	fixture.PlaySpill(t, []string{"ord", "ams"}, func(t *testing.T, s *fixture.SpillFleet) {
		setPausedAt(s, "ams", "api", true)
		call := s.StartViaRequest("POST", "/via/api/chat/completions", `{"model":"ams"}`)
		time.Sleep(time.Minute)
		setPausedAt(s, "ams", "api", false)
		call.WantFrom(t, "ams")
	}, func(c *node.Config) {
		c.Routes["api"].Backends[0].Models = map[string]string{c.Regions.Self: c.Regions.Self}
	})
}

func setPausedAt(s *fixture.SpillFleet, name, backend string, paused bool) client.TargetList {
	s.T.Helper()
	list, err := s.Nodes[name].Client().SetPaused(s.T.Context(), backend, "", paused)
	if err != nil {
		s.T.Fatal(err)
	}
	return list
}

func TestPauseFollowsAServerThatRegionsShare(t *testing.T) {
	shared := func(c *node.Config) {
		switch c.Regions.Self {
		case "iad":
			fixture.RouteWith(node.Backend{Name: "borrowed", URL: "http://gpu-ord.test/v1"})(c)
		case "fra":
			c.Routes = map[string]node.Route{"api": {URL: "http://gpu-ord.test"}}
		}
	}
	for _, name := range []string{"http://gpu-ord.test", "api"} {
		fixture.PlaySpill(t, []string{"ord", "iad-1", "iad-2", "fra", "ams"}, func(t *testing.T, s *fixture.SpillFleet) {
			wantRegions := func(list client.TargetList, err error, want ...string) {
				t.Helper()
				var got []string
				for _, r := range list.OtherRegions {
					got = append(got, r.Region+" "+r.State)
				}
				if err != nil || !slices.Equal(got, want) {
					t.Errorf("%s: got %v, %v; want %v", name, got, err, want)
				}
			}
			s.Answer("ord", nodetest.Text("ord").Late(10*time.Second))
			running := s.At("iad-2").StartVia()
			wantRegions(setPausedAt(s, "ord", name, true), nil, "fra running", "iad running")
			list, err := s.Node.Client().SetPausedInFleet(t.Context(), name, "", true)
			wantRegions(list, err, "fra paused", "iad draining")
			waiting := []*fixture.ViaCall{s.At("iad-1").StartVia(), s.At("fra").StartVia()}
			s.At("ams").StartVia().Want(t, 200, "ams")
			s.Nodes["ams"].Stop()
			running.Want(t, 200, "ord")
			time.Sleep(3 * time.Second)
			list, err = s.Node.Client().ListTargets(t.Context())
			wantRegions(list, err, "ams unknown", "fra paused", "iad paused")
			s.WantExecuted("ord 1, iad 0, ams 1")
			list, err = s.Node.Client().SetPausedInFleet(t.Context(), name, "", false)
			wantRegions(list, err, "ams unknown", "fra running", "iad running")
			countCrossed(t, waiting)
		}, shared)
	}
}
