package web_test

import (
	"io"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

const queryTime = 10 * time.Second

// ignoresHangUp is the reply of a stuck backend. Unlike nodetest.Hang, it keeps a half-closed connection open.
var ignoresHangUp = nodetest.Status(200).Late(time.Hour)

// oneSlotService is a route with api: http whose backends have one slot each.
func oneSlotService(urls string, resumeFor time.Duration) func(*node.Config) {
	return func(c *node.Config) {
		c.Routes = map[string]node.Route{"api": {URLs: urls, MaxConcurrent: 1, PlainHTTP: true, ResumeFor: resumeFor}}
	}
}

// wantSlotKept hangs up a running and a queued call, and checks how long the first one keeps the backend's only slot.
func wantSlotKept(s *fixture.Stage, backend *nodetest.Server, reply nodetest.Reply, body string, want time.Duration) {
	s.T.Helper()
	backend.Answer(func(r nodetest.Request) nodetest.Reply {
		if r.Path == "/running" {
			return reply
		}
		return nodetest.Status(200)
	})
	start := time.Now()
	running := s.StartViaRequest("PUT", "/via/api/running", body)
	time.Sleep(200 * time.Millisecond)
	queued := s.StartViaRequest("PUT", "/via/api/queued", "")
	time.Sleep(200 * time.Millisecond)
	queued.HangUp()
	running.HangUp()
	s.StartViaRequest("PUT", "/via/api/next", "").Want(s.T, 200, "")
	if kept := time.Since(start); kept < want || kept > want+3*time.Second {
		s.T.Errorf("the next call ended after %v, want %v", kept, want)
	}
	time.Sleep(time.Minute)
	if got := pathsPut(backend); got != "/running/next" {
		s.T.Errorf("the backend got %s", got)
	}
}

func pathsPut(backend *nodetest.Server) string {
	var paths strings.Builder
	for _, r := range backend.Requests() {
		if r.Method == "PUT" {
			paths.WriteString(r.Path)
		}
	}
	return paths.String()
}

func TestPlainHangUpKeepsTheSlotUntilTheBackendResponds(t *testing.T) {
	large := strings.Repeat("x", 2<<20)
	slow, download := nodetest.Text("rows").Late(queryTime), nodetest.Text(large).HangAfter(1000)
	for name, c := range map[string]struct {
		reply           nodetest.Reply
		body            string
		resumeFor, want time.Duration
	}{
		"response":                  {reply: slow, want: queryTime},
		"rejection":                 {reply: nodetest.Status(429).Late(queryTime), want: queryTime},
		"timeout":                   {reply: ignoresHangUp, want: 2 * time.Minute},
		"finished upload":           {reply: slow, body: large, want: queryTime},
		"late download":             {reply: download.Late(queryTime), want: queryTime},
		"late download, resume_for": {reply: download.Late(queryTime), resumeFor: time.Second, want: queryTime},
		"download":                  {reply: download},
		"download, resume_for":      {reply: download, resumeFor: time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			fixture.Play(t, func(_ *testing.T, s *fixture.Stage) {
				wantSlotKept(s, s.Target, c.reply, c.body, c.want)
			}, oneSlotService("http://target.test", c.resumeFor))
		})
	}
}

func TestPlainHangUpKeepsTheSlotAtTheRouteOwner(t *testing.T) {
	fixture.RunCluster(t, "static", 3, func(_ *testing.T, r *fixture.Cluster) {
		time.Sleep(10 * time.Second) // until the nodes have counted each other
		r.EnterBesideOwner()
		wantSlotKept(r.Stage, r.Target, nodetest.Text("rows").Late(queryTime), "", queryTime)
	}, oneSlotService("http://target.test", 0))
}

func TestPlainHangUpKeepsTheSlotInAnotherRegion(t *testing.T) {
	fixture.PlaySpill(t, []string{"ord", "iad"}, func(_ *testing.T, s *fixture.SpillFleet) {
		wantSlotKept(s.Stage, s.GPUs["iad"], nodetest.Text("rows").Late(queryTime), "", queryTime)
	}, oneSlotService("http://gpu-iad.test", 0), func(c *node.Config) {
		if c.Regions.Self == "ord" {
			c.Routes["api"] = node.Route{Backends: []node.Backend{{Regions: []string{"all"}}}, PlainHTTP: true}
		}
	})
}

func TestPlainHangUpTriesNoOtherBackend(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		other, rejection := s.Fleet.Target("other.test"), nodetest.Status(429).Late(queryTime)
		s.Target.Reply(rejection)
		other.Reply(rejection)
		call := s.StartViaRequest("PUT", "/via/api/once", "")
		time.Sleep(time.Second)
		call.HangUp()
		time.Sleep(time.Minute)
		if got := pathsPut(s.Target) + pathsPut(other); got != "/once" {
			t.Errorf("the backends got %s", got)
		}
	}, oneSlotService("http://target.test http://other.test", 0))
}

func TestPlainHangUpDuringAnUploadFreesTheSlot(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		rest, client := io.Pipe()
		body := io.MultiReader(strings.NewReader(strings.Repeat("x", 2<<20)), rest)
		call := s.StartCallTo("PUT", s.Node.URL()+"/via/api/file", body)
		time.Sleep(time.Second)
		client.CloseWithError(io.ErrUnexpectedEOF)
		call.HangUp()
		s.StartVia().WantServedWithin(t, time.Second)
	}, oneSlotService("http://target.test", 0))
}

func TestPlainHangUpDoesNotDelayAShutdown(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(ignoresHangUp)
		call := s.StartVia()
		time.Sleep(time.Second)
		call.HangUp()
		start := time.Now()
		s.Node.Stop()
		if took := time.Since(start); took > 2*time.Second {
			t.Errorf("the shutdown took %v", took)
		}
	}, oneSlotService("http://target.test", 0))
}

func TestPlainHangUpCancelsASessionlessMCPRequest(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Answer(func(r nodetest.Request) nodetest.Reply {
			if r.Path == "/mcp" {
				return nodetest.Hang()
			}
			return nodetest.Status(200)
		})
		call := s.StartViaRequest("POST", "/via/api/mcp", `{"id":1,"method":"tools/call"}`, "Mcp-Protocol-Version", "2026-07-28")
		time.Sleep(time.Second)
		call.HangUp()
		s.StartVia().WantServedWithin(t, time.Second)
	}, oneSlotService("http://target.test", 0))
}
