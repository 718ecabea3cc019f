package web_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// site is a route with its own port, and with one slot at each backend.
func site(urls string) func(*node.Config) {
	return fixture.OwnPort(node.Route{URLs: urls, MaxConcurrent: 1})
}

func logIn(s *fixture.Stage) *fixture.ViaCall {
	return s.StartCallTo("POST", "http://"+s.RoutePort()+"/login;jsessionid=SECRET?ticket=SECRET", strings.NewReader("password=SECRET"),
		"Cookie", "id=SECRET", "X-Login", "SECRET", "Referer", "http://site.test/reset/SECRET")
}

func wantPagesWithoutDisk(s *fixture.Stage, nodes ...*nodetest.Node) {
	s.T.Helper()
	page := strings.Repeat("x", 200<<10)
	s.Target.Reply(nodetest.Text(page))
	for _, fault := range []func(*nodetest.Disk){
		func(d *nodetest.Disk) { d.Resize(d.Used()) },
		func(d *nodetest.Disk) { d.Resize(1 << 40); d.Stick(true) },
	} {
		for _, n := range nodes {
			n.MayFail = true
			fault(n.Disk)
		}
		for range 10 {
			time.Sleep(10 * time.Second)
			for _, s.Node = range nodes {
				logIn(s).WantBody(s.T, page).WantServedWithin(s.T, time.Second)
			}
		}
	}
	for _, n := range nodes {
		n.Disk.Stick(false)
	}
}

func TestWebRequestsNeedNoDisk(t *testing.T) {
	fixture.Play(t, func(_ *testing.T, s *fixture.Stage) { wantPagesWithoutDisk(s, s.Node) }, site("http://target.test"))
	fixture.RunCluster(t, "static", 3, func(_ *testing.T, r *fixture.Cluster) { wantPagesWithoutDisk(r.Stage, r.Nodes...) }, site("http://target.test"))
	fixture.PlaySpill(t, []string{"ord", "iad"}, func(_ *testing.T, s *fixture.SpillFleet) {
		s.Target = s.GPUs["iad"]
		wantPagesWithoutDisk(s.Stage, s.Nodes["ord"], s.Nodes["iad"])
	}, site("http://gpu-iad.test"), onlyOtherRegionsFromOrd)
}

func onlyOtherRegionsFromOrd(c *node.Config) {
	if c.Regions.Self == "ord" {
		fixture.OwnPort(node.Route{Backends: []node.Backend{{Regions: []string{"all"}}}})(c)
	}
}

func TestRecordAtAPortHasNoSecret(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		for _, reply := range []nodetest.Reply{nodetest.Text("SECRET").With("Location", "/?t=SECRET"), nodetest.Reset()} {
			s.Target.Reply(reply)
			id := logIn(s).ID()
			for _, path := range []string{"", "/" + id, "/" + id + "/stream"} {
				if c := s.StartViaRequest("GET", "/jobs"+path, "").Want(t, 200, id); strings.Contains(c.Body, "SECRET") {
					t.Errorf("GET /jobs%s shows %s", path, c.Body)
				}
			}
			if c := s.ReadResponse(id, "").Wait(); c.Status == 200 {
				t.Errorf("the response can be read again: %s", c.Body)
			}
			s.WantRedrive(id, 409, "only if it fails under /via/")
		}
		s.Node.Stop()
		s.Node.Start()
		if ids := s.JobIDs(); len(ids) > 0 {
			t.Errorf("the store has %v", ids)
		}
	}, site("http://target.test"))
}

func TestWebRequestUnderViaKeepsItsResponseAndIsStoredIfItFails(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Text("answer"), nodetest.Reset(), nodetest.Text("again"))
		s.StartViaRequest("GET", "/jobs/"+s.StartMarked().ID(), "").Want(t, 200, `"body":"answer"`)
		failed := s.StartMarked().Want(t, 502, "").ID()
		s.Node.Stop()
		s.Node.Start()
		s.RedriveMarked(failed).Want(t, 201, "")
		s.Node.WaitIdle()
		s.WantMarkedRequests(3)
	}, func(c *node.Config) {
		c.Routes = map[string]node.Route{"api": {URL: "http://target.test/v1", PlainHTTP: true}}
	})
}

func TestWebRequestsCanBeWatchedAndCancelled(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Status(429).With("Retry-After", "100"), nodetest.Hang())
		var calls []*fixture.ViaCall
		for _, path := range []string{"/x/retried", "/x/running", "/x/queued"} {
			calls = append(calls, s.CallPort("GET", path))
			time.Sleep(time.Second)
		}
		s.WantInFlight(1, 1)
		ids := s.List(client.Query{Status: "queued"})
		for i, state := range []string{`"position":1`, `"phase":"running"`, `"for":"retry_after"`} {
			s.StartViaRequest("GET", "/jobs/"+ids[i], "").Want(t, 200, state)
			s.StartViaRequest("POST", "/jobs/"+ids[i]+"/cancel", "").Want(t, 200, `"reason":"cancelled"`)
			if id := calls[2-i].Want(t, 409, "cancelled").ID(); id != ids[i] {
				t.Errorf("the error names the job %q, want %s", id, ids[i])
			}
		}
		time.Sleep(5 * time.Minute)
		if n := fixture.CountRequests("/x/retried", s.Target) + fixture.CountRequests("/x/queued", s.Target); n != 1 {
			t.Errorf("the waiting requests were sent %d times, want only the rejected attempt", n)
		}
	}, site("http://target.test"))
}

func TestRevocationEndsWaitingWebRequests(t *testing.T) {
	const ada, bob = "a-long-token-of-ada", "a-long-token-of-bob"
	path := filepath.Join(t.TempDir(), "tokens")
	os.WriteFile(path, []byte("ada="+ada+"\nbob="+bob), 0o600)
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Text("page").Late(time.Minute))
		running := s.CallPort("GET", "/", "X-Aqueduct-Token", ada)
		time.Sleep(time.Second)
		queued := s.CallPort("GET", "/", "X-Aqueduct-Token", ada)
		time.Sleep(time.Second)
		os.WriteFile(path, []byte("bob="+bob), 0o600)
		if err := s.Node.ReloadFile(); err != nil {
			t.Fatal(err)
		}
		if took := queued.Want(t, 409, "cancelled").Took; took > 2*time.Second {
			t.Errorf("the queued request ended after %v", took)
		}
		running.Want(t, 200, "page")
	}, site("http://target.test"), func(c *node.Config) { c.Auth.UserTokensFile = path })
}
