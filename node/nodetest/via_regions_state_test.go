package nodetest_test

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
)

// servedByHTTP replaces the backends of iad with the server llm.test, and leaves ord without any.
func servedByHTTP(c *node.Config) {
	c.Routes["api"] = map[string]node.Route{
		"ord": {Backends: &[]node.Backend{{Regions: []string{"iad"}}}, ResumeFor: time.Minute},
		"iad": {URL: "http://llm.test"},
	}[c.Regions.Self]
}

func TestViaResumesAStreamFromAnotherRegion(t *testing.T) {
	playSpill(t, []string{"ord", "iad"}, func(t *testing.T, s *spillFleet) {
		const event = "data: x\n\n"
		defer serveHTTP(t, s.Fleet, "llm.test", streamEvents(event, 5, time.Second))()
		first := s.startVia()
		time.Sleep(1500 * time.Millisecond)
		if first.hangUp(); first.wait().body != event+event {
			t.Errorf("the client had got %q", first.body)
		}
		rest := s.startViaRequest(http.MethodGet, fmt.Sprintf("/jobs/%s/response?offset=%d", first.id(), len(first.body)), "")
		rest.wantBody(t, strings.Repeat(event, 3))
	}, servedByHTTP)
}

func TestViaCarriesAWebSocketToAnotherRegion(t *testing.T) {
	playSpill(t, []string{"ord", "iad"}, func(t *testing.T, s *spillFleet) {
		defer serveHTTP(t, s.Fleet, "llm.test", http.HandlerFunc(echoSocket))()
		client := wsStage{&wsBackend{t: t}, s.Transport("client.test")}
		conn, header := client.openViaSocket(s.node)
		defer conn.CloseNow()
		time.Sleep(time.Minute)
		wantEcho(t, conn, 1, []byte("still there"))
		if region := header.Get("X-Aquifer-Served-By-Region"); region != "iad" {
			t.Errorf("the handshake is marked as from %q", region)
		}
	}, servedByHTTP, func(c *node.Config) { c.Targets.Default.Timeout = 10 * time.Second })
}

func TestViaCancelsACallInAnotherRegion(t *testing.T) {
	playSpill(t, threeRegions(), func(t *testing.T, s *spillFleet) {
		s.gpus["ord"].Stop()
		s.answer("iad", nodetest.Hang())
		s.abandon()
		if open := s.nodes["iad"].Gauge("aquifer_route_waiting_requests"); open != 0 || s.gpus["iad"].Open() != 0 {
			t.Errorf("iad still has %v calls, and its backend %d", open, s.gpus["iad"].Open())
		}
		s.wantExecuted("ord 0, iad 1, ams 0")
		iad := s.at("iad")
		iad.startViaRequest(http.MethodPost, "/jobs/"+iad.jobIDs()[0]+"/redrive", "").want(t, http.StatusConflict, "")
	}, func(c *node.Config) {
		if c.Regions.Self == "iad" { // only the first node resumes a call
			c.Routes["api"] = node.Route{Backends: c.Routes["api"].Backends, ResumeFor: time.Minute}
		}
	})
}

func TestViaKeepsPriorityAndFairShareInAnotherRegion(t *testing.T) {
	playSpill(t, []string{"ord", "iad"}, func(t *testing.T, s *spillFleet) {
		s.gpus["ord"].Stop()
		start := func(user, priority string) *viaCall {
			return s.startViaRequest(http.MethodPost, "/via/api/chat", user+" "+priority,
				"Authorization", "Bearer token-of-"+user, "X-Aqueduct-Priority", priority)
		}
		start("ada", "normal").wantFrom(t, "iad")
		var calls []*viaCall
		for range 6 {
			calls = append(calls, start("ada", "low"))
		}
		time.Sleep(100 * time.Millisecond)
		countCrossed(t, append(calls, start("ada", "high"), start("bob", "low")))
		var order []string
		for _, r := range s.executed("iad") {
			order = append(order, string(r.Body))
			if text := fmt.Sprint(r.Header); r.Header.Get("Authorization") != "Bearer key-of-iad" || strings.Contains(text, "X-Aqu") {
				t.Errorf("the backend got the headers %s", text)
			}
		}
		if first := order[2:5]; !slices.Contains(first, "ada high") || !slices.Contains(first, "bob low") {
			t.Errorf("the calls started in the order %q", order)
		}
	}, withUserTokens, func(c *node.Config) {
		own := &(*c.Routes["api"].Backends)[0]
		own.APIKey, own.MaxConcurrent = "key-of-"+c.Regions.Self, 1
	})
}

func TestViaLendsNoAPIKeyToARouteWithoutKeys(t *testing.T) {
	playSpill(t, threeRegions(), func(t *testing.T, s *spillFleet) {
		s.gpus["ord"].Stop()
		s.startVia().wantFrom(t, "ams")
		s.startViaRequest(http.MethodGet, "/routes", "").want(t, 200, `"name":"region:iad","region":"iad","health":"bad_key"`)
	}, func(c *node.Config) {
		if c.Regions.Self == "iad" {
			(*c.Routes["api"].Backends)[0].APIKey = "key-of-iad"
		}
	})
}

func TestViaFollowsAnIDAndALinkToTheRegionThatIssuedIt(t *testing.T) {
	playSpill(t, threeRegions(), func(t *testing.T, s *spillFleet) {
		const id = "resp_0123456789abcdef"
		unknown := nodetest.Status(http.StatusNotFound).Body(`{"error":{"code":"previous_response_not_found","message":"Previous response not found."}}`)
		s.answer("ord", unknown)
		s.answer("iad", unknown)
		s.answer("ams", nodetest.Status(200).With("Content-Type", "application/json").With("Location", "http://gpu-ams.test/v1/responses/"+id).
			Body(`{"id":"`+id+`","object":"response"}`))
		for range 3 { // only the first call has to search
			c := s.startViaRequest(http.MethodPost, "/via/api/v1/responses", `{"model":"m","previous_response_id":"`+id+`"}`).want(t, 200, id)
			if link := c.header.Get("Location"); link != "http://ord.test/via/api/v1/responses/"+id {
				t.Errorf("the link leads to %s", link)
			}
		}
		s.wantExecuted("ord 1, iad 1, ams 3")
	})
}

func TestViaFindsAModelThatOnlyAnotherRegionHas(t *testing.T) {
	playSpill(t, threeRegions(), func(t *testing.T, s *spillFleet) {
		s.startModelCall("ams").wantFrom(t, "ams")
		s.startModelCall("none").want(t, http.StatusNotFound, "model_not_found")
	}, func(c *node.Config) {
		(*c.Routes["api"].Backends)[0].Models = map[string]string{c.Regions.Self: c.Regions.Self}
	})
}

func TestViaRunsNoOtherModelInAnotherRegion(t *testing.T) {
	playSpill(t, threeRegions(), func(t *testing.T, s *spillFleet) {
		s.gpus["ord"].Stop()
		s.gpus["iad"].Reply(nodetest.Status(200).Body(`{"object":"list","data":[{"id":"other","object":"model","owned_by":"llamacpp"}]}`))
		s.nodes["iad"].Stop()
		s.nodes["iad"].Start() // reads the model list again
		time.Sleep(3 * time.Second)
		s.startModelCall("m").wantFrom(t, "ams")
		s.wantExecuted("ord 0, iad 0, ams 1")
	})
}

func TestViaLosesNoCallWhileANodeOfAnotherRegionStops(t *testing.T) {
	playSpill(t, []string{"ord", "iad-1", "iad-2"}, func(t *testing.T, s *spillFleet) {
		s.gpus["ord"].Stop()
		started := s.steadily(3, 8*time.Second)
		time.Sleep(2100 * time.Millisecond)
		s.nodes["iad-1"].Stop()
		s.nodes["iad-1"].Start()
		time.Sleep(3 * time.Second)
		s.nodes["iad-2"].Stop()
		if calls := <-started; countCrossed(t, calls) != len(s.executed("iad")) {
			t.Errorf("%d calls were executed %d times", len(calls), len(s.executed("iad")))
		}
	})
}

func TestJobsOfARouteSpillWithoutAWaitingClient(t *testing.T) {
	playSpill(t, threeRegions(), func(t *testing.T, s *spillFleet) {
		s.answer("ord", nodetest.Text("ord").Late(time.Minute))
		for range gpuSlots + 5 {
			s.startVia("Prefer", "respond-async", "X-Aqueduct-Priority", "low").want(t, http.StatusAccepted, "")
		}
		time.Sleep(5 * time.Second)
		s.wantExecuted("ord 8, iad 5, ams 0")
		s.nodes["ord"].WaitIdle()
	})
}

func TestLinesOfABatchCrossLikeCalls(t *testing.T) {
	playSpill(t, threeRegions(), func(t *testing.T, s *spillFleet) {
		s.gpus["ord"].Stop()
		c := s.batchCaller("/via/api/v1/_aquifer")
		if b := c.await(c.create(c.file(promptLines("one", "two", "three"))).ID); b.RequestCounts.Completed != 3 {
			t.Errorf("the batch is %+v", b)
		}
		s.wantExecuted("ord 0, iad 3, ams 0")
	})
}

func TestReloadAddsAndRemovesTheRegionsOfARoute(t *testing.T) {
	path := filepath.Join(t.TempDir(), "aquifer.yaml")
	if err := os.WriteFile(path, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	playSpill(t, threeRegions(), func(t *testing.T, s *spillFleet) {
		s.gpus["ord"].Stop()
		s.loadYAML(path, `routes: {api: {backends: ["http://gpu-ord.test", {regions: [ams]}]}}`)
		s.startVia().wantFrom(t, "ams")
		s.loadYAML(path, `routes: {api: {backends: ["http://gpu-ord.test", {regions: all}]}}`)
		s.startVia().wantFrom(t, "iad")
		s.gpus["ord"].Start() // or the node would keep the regions
		s.loadYAML(path, `routes: {api: {backends: ["http://gpu-ord.test"]}}`)
		s.gpus["ord"].Stop()
		s.startVia().want(t, http.StatusBadGateway, "connect_refused")
	}, func(c *node.Config) { c.ConfigPath = path })
}
