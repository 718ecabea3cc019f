package fleet_test

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// servedByHTTP replaces the backends of iad with the server llm.test, and leaves ord without any.
func servedByHTTP(c *node.Config) {
	c.Routes["api"] = map[string]node.Route{
		"ord": {Backends: []node.Backend{{Regions: []string{"iad"}}}, ResumeFor: time.Minute},
		"iad": {URL: "http://llm.test"},
	}[c.Regions.Self]
}

func TestViaResumesAStreamFromAnotherRegion(t *testing.T) {
	fixture.PlaySpill(t, []string{"ord", "iad"}, func(t *testing.T, s *fixture.SpillFleet) {
		const event = "data: x\n\n"
		defer fixture.StartServer(t, s.Fleet, "llm.test", fixture.StreamEvents(event, 5, time.Second))()
		first := s.StartVia()
		time.Sleep(1500 * time.Millisecond)
		if first.HangUp(); first.Wait().Body != event+event {
			t.Errorf("the client had got %q", first.Body)
		}
		rest := s.StartViaRequest(http.MethodGet, fmt.Sprintf("/jobs/%s/response?offset=%d", first.ID(), len(first.Body)), "")
		rest.WantBody(t, strings.Repeat(event, 3))
	}, servedByHTTP)
}

func TestViaCarriesAWebSocketToAnotherRegion(t *testing.T) {
	fixture.PlaySpill(t, []string{"ord", "iad"}, func(t *testing.T, s *fixture.SpillFleet) {
		defer fixture.StartServer(t, s.Fleet, "llm.test", http.HandlerFunc(fixture.EchoSocket))()
		client := fixture.WSStage{WSBackend: &fixture.WSBackend{T: t}, Transport: s.Transport("client.test")}
		conn, header := client.OpenViaSocket(s.Node)
		defer conn.CloseNow()
		time.Sleep(time.Minute)
		fixture.WantEcho(t, conn, 1, []byte("still there"))
		if region := header.Get("X-Aquifer-Served-By-Region"); region != "iad" {
			t.Errorf("the handshake is marked as from %q", region)
		}
	}, servedByHTTP, func(c *node.Config) { c.Targets.Default.Timeout = 10 * time.Second })
}

func TestViaCancelsACallInAnotherRegion(t *testing.T) {
	fixture.PlaySpill(t, fixture.ThreeRegions(), func(t *testing.T, s *fixture.SpillFleet) {
		s.GPUs["ord"].Stop()
		s.Answer("iad", nodetest.Hang())
		s.Abandon()
		if open := s.Nodes["iad"].Gauge("aquifer_route_waiting_requests"); open != 0 || s.GPUs["iad"].Open() != 0 {
			t.Errorf("iad still has %v calls, and its backend %d", open, s.GPUs["iad"].Open())
		}
		s.WantExecuted("ord 0, iad 1, ams 0")
		iad := s.At("iad")
		iad.StartViaRequest(http.MethodPost, "/jobs/"+iad.JobIDs()[0]+"/redrive", "").Want(t, http.StatusConflict, "")
	}, func(c *node.Config) {
		if c.Regions.Self == "iad" { // only the first node resumes a call
			c.Routes["api"] = node.Route{Backends: c.Routes["api"].Backends, ResumeFor: time.Minute}
		}
	})
}

func TestViaKeepsPriorityAndFairShareInAnotherRegion(t *testing.T) {
	fixture.PlaySpill(t, []string{"ord", "iad"}, func(t *testing.T, s *fixture.SpillFleet) {
		s.GPUs["ord"].Stop()
		start := func(user, priority string) *fixture.ViaCall {
			return s.StartViaRequest(http.MethodPost, "/via/api/chat", user+" "+priority,
				"Authorization", "Bearer token-of-"+user, "X-Aqueduct-Priority", priority)
		}
		start("ada", "normal").WantFrom(t, "iad")
		var calls []*fixture.ViaCall
		for range 6 {
			calls = append(calls, start("ada", "low"))
		}
		time.Sleep(100 * time.Millisecond)
		countCrossed(t, append(calls, start("ada", "high"), start("bob", "low")))
		var order []string
		for _, r := range s.Executed("iad") {
			order = append(order, string(r.Body))
			if text := fmt.Sprint(r.Header); r.Header.Get("Authorization") != "Bearer key-of-iad" || strings.Contains(text, "X-Aqu") {
				t.Errorf("the backend got the headers %s", text)
			}
		}
		if first := order[2:5]; !slices.Contains(first, "ada high") || !slices.Contains(first, "bob low") {
			t.Errorf("the calls started in the order %q", order)
		}
	}, fixture.WithUserTokens, func(c *node.Config) {
		own := &c.Routes["api"].Backends[0]
		own.APIKey, own.MaxConcurrent = node.Secret("key-of-"+c.Regions.Self), 1
	})
}

func TestViaLendsNoAPIKeyToARouteWithoutKeys(t *testing.T) {
	fixture.PlaySpill(t, fixture.ThreeRegions(), func(t *testing.T, s *fixture.SpillFleet) {
		s.GPUs["ord"].Stop()
		s.StartVia().WantFrom(t, "ams")
		s.StartViaRequest(http.MethodGet, "/routes", "").Want(t, 200, `"name":"region:iad","region":"iad","health":"bad_key"`)
	}, func(c *node.Config) {
		if c.Regions.Self == "iad" {
			c.Routes["api"].Backends[0].APIKey = "key-of-iad"
		}
	})
}

func TestViaFollowsAnIDAndALinkToTheRegionThatIssuedIt(t *testing.T) {
	fixture.PlaySpill(t, fixture.ThreeRegions(), func(t *testing.T, s *fixture.SpillFleet) {
		const id = "resp_0123456789abcdef"
		unknown := nodetest.Status(http.StatusNotFound).Body(`{"error":{"code":"previous_response_not_found","message":"Previous response not found."}}`)
		s.Answer("ord", unknown)
		s.Answer("iad", unknown)
		s.Answer("ams", nodetest.Status(200).With("Content-Type", "application/json").With("Location", "http://gpu-ams.test/v1/responses/"+id).
			Body(`{"id":"`+id+`","object":"response"}`))
		for range 3 { // only the first call has to search
			c := s.StartViaRequest(http.MethodPost, "/via/api/v1/responses", `{"model":"m","previous_response_id":"`+id+`"}`).Want(t, 200, id)
			if link := c.Header.Get("Location"); link != "http://ord.test/via/api/v1/responses/"+id {
				t.Errorf("the link leads to %s", link)
			}
		}
		s.WantExecuted("ord 1, iad 1, ams 3")
	})
}

func TestViaFindsAModelThatOnlyAnotherRegionHas(t *testing.T) {
	fixture.PlaySpill(t, fixture.ThreeRegions(), func(t *testing.T, s *fixture.SpillFleet) {
		s.StartModelCall("ams").WantFrom(t, "ams")
		s.StartModelCall("none").Want(t, http.StatusNotFound, "model_not_found")
	}, func(c *node.Config) {
		c.Routes["api"].Backends[0].Models = map[string]string{c.Regions.Self: c.Regions.Self}
	})
}

func TestViaRunsNoOtherModelInAnotherRegion(t *testing.T) {
	fixture.PlaySpill(t, fixture.ThreeRegions(), func(t *testing.T, s *fixture.SpillFleet) {
		s.GPUs["ord"].Stop()
		s.GPUs["iad"].Reply(nodetest.Status(200).Body(`{"object":"list","data":[{"id":"other","object":"model","owned_by":"llamacpp"}]}`))
		s.Nodes["iad"].Stop()
		s.Nodes["iad"].Start() // reads the model list again
		time.Sleep(3 * time.Second)
		s.StartModelCall("m").WantFrom(t, "ams")
		s.WantExecuted("ord 0, iad 0, ams 1")
	})
}

func TestViaLosesNoCallWhileANodeOfAnotherRegionStops(t *testing.T) {
	fixture.PlaySpill(t, []string{"ord", "iad-1", "iad-2"}, func(t *testing.T, s *fixture.SpillFleet) {
		s.GPUs["ord"].Stop()
		started := steadily(s.Stage, 3, 8*time.Second)
		time.Sleep(2100 * time.Millisecond)
		s.Nodes["iad-1"].Stop()
		s.Nodes["iad-1"].Start()
		time.Sleep(3 * time.Second)
		s.Nodes["iad-2"].Stop()
		if calls := <-started; countCrossed(t, calls) != len(s.Executed("iad")) {
			t.Errorf("%d calls were executed %d times", len(calls), len(s.Executed("iad")))
		}
	})
}

func TestJobsOfARouteSpillWithoutAWaitingClient(t *testing.T) {
	fixture.PlaySpill(t, fixture.ThreeRegions(), func(t *testing.T, s *fixture.SpillFleet) {
		s.Answer("ord", nodetest.Text("ord").Late(time.Minute))
		for range fixture.GPUSlots + 5 {
			s.StartVia("Prefer", "respond-async", "X-Aqueduct-Priority", "low").Want(t, http.StatusAccepted, "")
		}
		time.Sleep(5 * time.Second)
		s.WantExecuted("ord 8, iad 5, ams 0")
		s.Nodes["ord"].WaitIdle()
	})
}

func TestLinesOfABatchCrossLikeCalls(t *testing.T) {
	fixture.PlaySpill(t, fixture.ThreeRegions(), func(t *testing.T, s *fixture.SpillFleet) {
		s.GPUs["ord"].Stop()
		c := s.BatchCaller("/via/api/v1/_aquifer")
		if b := c.Await(c.Create(c.File(fixture.PromptLines("one", "two", "three"))).ID); b.RequestCounts.Completed != 3 {
			t.Errorf("the batch is %+v", b)
		}
		s.WantExecuted("ord 0, iad 3, ams 0")
	})
}

func TestReloadAddsAndRemovesTheRegionsOfARoute(t *testing.T) {
	path := filepath.Join(t.TempDir(), "aquifer.yaml")
	if err := os.WriteFile(path, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	fixture.PlaySpill(t, fixture.ThreeRegions(), func(t *testing.T, s *fixture.SpillFleet) {
		s.GPUs["ord"].Stop()
		s.LoadYAML(path, `routes: {api: {backends: ["http://gpu-ord.test", {regions: [ams]}]}}`)
		s.StartVia().WantFrom(t, "ams")
		s.LoadYAML(path, `routes: {api: {backends: ["http://gpu-ord.test", {regions: all}]}}`)
		s.StartVia().WantFrom(t, "iad")
		s.GPUs["ord"].Start() // or the node would keep the regions
		s.LoadYAML(path, `routes: {api: {backends: ["http://gpu-ord.test"]}}`)
		s.GPUs["ord"].Stop()
		s.StartVia().Want(t, http.StatusBadGateway, "connect_refused")
	}, func(c *node.Config) { c.ConfigPath = path })
}
