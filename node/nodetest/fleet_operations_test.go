package nodetest_test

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
)

func (s *spillFleet) isolate(name string, change func(a, b *nodetest.Machine)) {
	for other, n := range s.nodes {
		if other != name {
			change(n.Machine, s.nodes[name].Machine)
		}
	}
}

func (s *spillFleet) clusterOf(name string) *client.Cluster {
	s.t.Helper()
	h, err := s.nodes[name].Client().Health(s.t.Context())
	if err != nil {
		s.t.Fatal(err)
	}
	return h.Cluster
}

func TestUsageCoversTheFleetThroughAPartition(t *testing.T) {
	playSpill(t, []string{"ord-1", "ord-2", "iad", "ams"}, func(t *testing.T, s *spillFleet) {
		s.gpus["ord"].Stop()
		s.answer("iad", tenTokens())
		s.answer("ams", tenTokens())
		s.startCountedCall().want(t, 200, "") // it crosses, and counts once
		time.Sleep(3 * time.Second)
		s.isolate("ams", s.Net.Cut)
		s.at("ams").startCountedCall().want(t, 200, "")
		if missing := wantUsage(t, s.node, 1, 0).MissingRegions; !slices.Equal(missing, []string{"ams"}) {
			t.Errorf("missing regions: %v", missing)
		}
		wantUsage(t, s.nodes["ams"], 2, 0)
		s.isolate("ams", s.Net.Heal)
		time.Sleep(15 * time.Second)
		for name, n := range s.nodes {
			if missing := wantUsage(t, n, 2, 0).MissingRegions; missing != nil {
				t.Errorf("%s misses %v", name, missing)
			}
		}
	})
}

func TestDailyLimitCoversRunningAndFinishedCallsOfOtherRegions(t *testing.T) {
	limit := func(c *node.Config) {
		r := c.Routes["api"]
		r.Users = &map[string]node.UserLimits{"*": {TokensPerDay: new(int64(500))}}
		c.Routes["api"] = r
	}
	playSpill(t, []string{"ord-1", "ord-2", "iad-1", "iad-2", "ams"}, func(t *testing.T, s *spillFleet) {
		call := func(name string) *viaCall {
			const body = `{"model":"small","max_tokens":500,"messages":[{"role":"user","content":"hi"}]}`
			return s.at(name).startViaRequest("POST", "/via/api/chat/completions", body, "X-Aqueduct-User-Id", "ada")
		}
		s.answer("ord", tenTokens().Body(`{"choices":[{}],"usage":{"prompt_tokens":100,"completion_tokens":400}}`).Late(20*time.Second))
		first := call("ord-1")
		time.Sleep(3 * time.Second)
		during := call("iad-2")
		first.want(t, 200, "")
		during.want(t, 429, "tokens_per_day")
		call("ams").want(t, 429, "tokens_per_day")
		s.wantExecuted("ord 1, iad 0, ams 0")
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
	playSpill(t, []string{"ord-1", "ord-2", "iad-1", "iad-2", "iad-3", "ams"}, func(t *testing.T, s *spillFleet) {
		local, err := s.node.Client().Reload(t.Context())
		if err != nil || !strings.Contains(fmt.Sprint(local.Warnings), "differs from that of ord-2") {
			t.Errorf("got %+v, %v", local, err)
		}
		if got := s.clusterOf("ord-2").DifferingIDs; !slices.Equal(got, []string{"ord-1"}) {
			t.Errorf("ord-2 differs from %v", got)
		}
		if _, _, metrics := s.send("GET", "/metrics", nil, nil); !strings.Contains(metrics, "aquifer_cluster_differing_members 1") {
			t.Error("the metrics lack the member that differs")
		}
		write("iad-2", "defaults: {rps: many}")
		s.nodes["iad-3"].Kill(nodetest.PowerCut)
		s.isolate("ams", s.Net.Cut)
		time.Sleep(5 * time.Second)
		all, err := s.node.Client().ReloadFleet(t.Context())
		var got []string
		for _, n := range all.Nodes {
			got = append(got, fmt.Sprint(n.Region, "/", n.Node, " ", n.Error == ""))
		}
		want := []string{"ams/ false", "iad/iad-1 true", "iad/iad-2 false", "iad/iad-3 false", "ord/ord-1 true", "ord/ord-2 true"}
		if !slices.Equal(got, want) || !strings.Contains(all.Nodes[2].Error, "many") {
			t.Errorf("got %+v, %v", all, err)
		}
		if got := s.clusterOf("ord-2").DifferingIDs; got != nil {
			t.Errorf("ord-2 still differs from %v", got)
		}
		write("iad-2", "defaults: {rps: 7}")
		if err := s.nodes["iad-2"].ReloadFile(); err != nil || s.clusterOf("iad-1").DifferingIDs != nil {
			t.Errorf("after the repair: %v, %+v", err, s.clusterOf("iad-1"))
		}
	}, ownFile)
}

func TestStaticClusterListsADeadMemberAsOffline(t *testing.T) {
	playSpill(t, []string{"ord-1", "ord-2", "ams"}, func(t *testing.T, s *spillFleet) {
		s.nodes["ord-2"].Kill(nodetest.PowerCut)
		s.Until(15*time.Second, "offline", func() bool { return s.clusterOf("ord-1").Nodes[1].State == "offline" })
		s.nodes["ord-2"].Start()
		s.Until(15*time.Second, "active", func() bool { return s.clusterOf("ord-1").Nodes[1].State == "active" })
		if got := s.clusterOf("ord-1").Algorithm; got != "rendezvous" {
			t.Errorf("the algorithm is %s", got)
		}
	})
}

func TestDrainReturnsWaitingCallsToTheirRegion(t *testing.T) {
	for _, drained := range []string{"http://gpu-ams.test", "api"} {
		playSpill(t, threeRegions(), func(t *testing.T, s *spillFleet) {
			s.answer("ams", nodetest.Text("ams").Late(10*time.Second))
			s.gpus["ord"].Stop()
			s.setPausedAt("ord", "region:iad", true)
			calls := <-s.steadily(2*gpuSlots, time.Second)
			time.Sleep(4 * time.Second)
			s.setPausedAt("ord", "region:iad", false)
			s.setPausedAt("ams", drained, true)
			time.Sleep(4 * time.Second)
			s.wantExecuted("ord 0, iad 8, ams 8")
			countCrossed(t, calls)
		})
	}
}

func TestCallWaitsForTheResumeInTheOnlyRegionWithItsModel(t *testing.T) {
	playSpill(t, []string{"ord", "ams"}, func(t *testing.T, s *spillFleet) {
		s.setPausedAt("ams", "api", true)
		call := s.startViaRequest("POST", "/via/api/chat/completions", `{"model":"ams"}`)
		time.Sleep(time.Minute)
		s.setPausedAt("ams", "api", false)
		call.wantFrom(t, "ams")
	}, func(c *node.Config) {
		(*c.Routes["api"].Backends)[0].Models = map[string]string{c.Regions.Self: c.Regions.Self}
	})
}

func (s *spillFleet) setPausedAt(name, backend string, paused bool) client.TargetList {
	s.t.Helper()
	list, err := s.nodes[name].Client().SetPaused(s.t.Context(), backend, "", paused)
	if err != nil {
		s.t.Fatal(err)
	}
	return list
}

func TestPauseFollowsAServerThatRegionsShare(t *testing.T) {
	shared := func(c *node.Config) {
		switch c.Regions.Self {
		case "iad":
			listing(node.Backend{Name: "borrowed", URL: "http://gpu-ord.test/v1"})(c)
		case "fra":
			c.Routes = map[string]node.Route{"api": {URL: "http://gpu-ord.test"}}
		}
	}
	for _, name := range []string{"http://gpu-ord.test", "api"} {
		playSpill(t, []string{"ord", "iad-1", "iad-2", "fra", "ams"}, func(t *testing.T, s *spillFleet) {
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
			s.answer("ord", nodetest.Text("ord").Late(10*time.Second))
			running := s.at("iad-2").startVia()
			wantRegions(s.setPausedAt("ord", name, true), nil, "fra running", "iad running")
			list, err := s.node.Client().SetPausedInFleet(t.Context(), name, "", true)
			wantRegions(list, err, "fra paused", "iad draining")
			waiting := []*viaCall{s.at("iad-1").startVia(), s.at("fra").startVia()}
			s.at("ams").startVia().want(t, 200, "ams")
			s.nodes["ams"].Stop()
			running.want(t, 200, "ord")
			time.Sleep(3 * time.Second)
			list, err = s.node.Client().ListTargets(t.Context())
			wantRegions(list, err, "ams unknown", "fra paused", "iad paused")
			s.wantExecuted("ord 1, iad 0, ams 1")
			list, err = s.node.Client().SetPausedInFleet(t.Context(), name, "", false)
			wantRegions(list, err, "ams unknown", "fra running", "iad running")
			countCrossed(t, waiting)
		}, shared)
	}
}
