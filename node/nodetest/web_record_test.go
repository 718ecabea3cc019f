package nodetest_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

// site is a route with its own port, and with one slot at each backend.
func site(urls string) func(*node.Config) { return ownPort(node.Route{URLs: urls, MaxConcurrent: 1}) }

func (s *stage) logIn() *viaCall {
	return s.startCallTo("POST", "http://"+s.routePort()+"/login;jsessionid=SECRET?ticket=SECRET", strings.NewReader("password=SECRET"),
		"Cookie", "id=SECRET", "X-Login", "SECRET", "Referer", "http://site.test/reset/SECRET")
}

func (s *stage) wantPagesWithoutDisk(nodes ...*nodetest.Node) {
	s.t.Helper()
	page := strings.Repeat("x", 200<<10)
	s.target.Reply(nodetest.Text(page))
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
			for _, s.node = range nodes {
				s.logIn().wantBody(s.t, page).wantServedWithin(s.t, time.Second)
			}
		}
	}
	for _, n := range nodes {
		n.Disk.Stick(false)
	}
}

func TestWebRequestsNeedNoDisk(t *testing.T) {
	play(t, func(_ *testing.T, s *stage) { s.wantPagesWithoutDisk(s.node) }, site("http://target.test"))
	runCluster(t, "static", 3, func(_ *testing.T, r *testCluster) { r.wantPagesWithoutDisk(r.nodes...) }, site("http://target.test"))
	playSpill(t, []string{"ord", "iad"}, func(_ *testing.T, s *spillFleet) {
		s.target = s.gpus["iad"]
		s.wantPagesWithoutDisk(s.nodes["ord"], s.nodes["iad"])
	}, site("http://gpu-iad.test"), onlyOtherRegionsFromOrd)
}

func onlyOtherRegionsFromOrd(c *node.Config) {
	if c.Regions.Self == "ord" {
		ownPort(node.Route{Backends: &[]node.Backend{{Regions: []string{"all"}}}})(c)
	}
}

func TestRecordAtAPortHasNoSecret(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		for _, reply := range []nodetest.Reply{nodetest.Text("SECRET").With("Location", "/?t=SECRET"), nodetest.Reset()} {
			s.target.Reply(reply)
			id := s.logIn().id()
			for _, path := range []string{"", "/" + id, "/" + id + "/stream"} {
				if c := s.startViaRequest("GET", "/jobs"+path, "").want(t, 200, id); strings.Contains(c.body, "SECRET") {
					t.Errorf("GET /jobs%s shows %s", path, c.body)
				}
			}
			if c := s.readResponse(id, "").wait(); c.status == 200 {
				t.Errorf("the response can be read again: %s", c.body)
			}
			s.wantRedrive(id, 409, "only if it fails under /via/")
		}
		s.node.Stop()
		s.node.Start()
		if ids := s.jobIDs(); len(ids) > 0 {
			t.Errorf("the store has %v", ids)
		}
	}, site("http://target.test"))
}

func TestWebRequestUnderViaKeepsItsResponseAndIsStoredIfItFails(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		s.target.Reply(nodetest.Text("answer"), nodetest.Reset(), nodetest.Text("again"))
		s.startViaRequest("GET", "/jobs/"+s.startMarked().id(), "").want(t, 200, `"body":"answer"`)
		failed := s.startMarked().want(t, 502, "").id()
		s.node.Stop()
		s.node.Start()
		s.wantRedrive(failed, 201, "")
		s.node.WaitIdle()
		s.wantMarkedRequests(3)
	}, func(c *node.Config) {
		c.Routes = map[string]node.Route{"api": {URL: "http://target.test/v1", PlainHTTP: true}}
	})
}

func TestWebRequestsCanBeWatchedAndCancelled(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		s.target.Reply(nodetest.Status(429).With("Retry-After", "100"), nodetest.Hang())
		var calls []*viaCall
		for _, path := range []string{"/x/retried", "/x/running", "/x/queued"} {
			calls = append(calls, s.callPort("GET", path))
			time.Sleep(time.Second)
		}
		s.wantInFlight(1, 1)
		ids := s.list(client.Query{Status: "queued"})
		for i, state := range []string{`"position":1`, `"phase":"running"`, `"for":"retry_after"`} {
			s.startViaRequest("GET", "/jobs/"+ids[i], "").want(t, 200, state)
			s.startViaRequest("POST", "/jobs/"+ids[i]+"/cancel", "").want(t, 200, `"reason":"cancelled"`)
			if id := calls[2-i].want(t, 409, "cancelled").id(); id != ids[i] {
				t.Errorf("the error names the job %q, want %s", id, ids[i])
			}
		}
		time.Sleep(5 * time.Minute)
		if n := countRequests("/x/retried", s.target) + countRequests("/x/queued", s.target); n != 1 {
			t.Errorf("the waiting requests were sent %d times, want only the rejected attempt", n)
		}
	}, site("http://target.test"))
}

func TestRevocationEndsWaitingWebRequests(t *testing.T) {
	const ada, bob = "a-long-token-of-ada", "a-long-token-of-bob"
	path := filepath.Join(t.TempDir(), "tokens")
	os.WriteFile(path, []byte("ada="+ada+"\nbob="+bob), 0o600)
	play(t, func(t *testing.T, s *stage) {
		s.target.Reply(nodetest.Text("page").Late(time.Minute))
		running := s.callPort("GET", "/", "X-Aqueduct-Token", ada)
		time.Sleep(time.Second)
		queued := s.callPort("GET", "/", "X-Aqueduct-Token", ada)
		time.Sleep(time.Second)
		os.WriteFile(path, []byte("bob="+bob), 0o600)
		if err := s.node.ReloadFile(); err != nil {
			t.Fatal(err)
		}
		if took := queued.want(t, 409, "cancelled").took; took > 2*time.Second {
			t.Errorf("the queued request ended after %v", took)
		}
		running.want(t, 200, "page")
	}, site("http://target.test"), func(c *node.Config) { c.Auth.UserTokensFile = path })
}
