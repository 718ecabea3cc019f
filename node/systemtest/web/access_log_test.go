package web_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func withAccessLog(c *node.Config) { c.AccessLog = true }

// wantAccessLine checks that one line of the access log has all fields.
func wantAccessLine(t *testing.T, n *nodetest.Node, fields string) {
	t.Helper()
	time.Sleep(time.Second)
	lines := slices.DeleteFunc(n.Log(), func(line string) bool { return !strings.Contains(line, "request_bytes") })
	for _, line := range lines {
		got := strings.Fields(line)
		if !slices.ContainsFunc(strings.Fields(fields), func(f string) bool { return !slices.Contains(got, f) }) {
			return
		}
	}
	t.Errorf("no line has %s:\n%s", fields, strings.Join(lines, "\n"))
}

func TestAccessLogShowsWhereTheTimeWent(t *testing.T) {
	for i, backend := range oneServerAndPool {
		name := []string{"web.test", "http://web.test"}[i]
		yaml := `routes: {api: {listen: ":3000", max_concurrent: 1, timeout: 5, trusted_proxies: [0.0.0.0/0], ` + backend + `}}`
		fixture.PlayFile(t, yaml, func(t *testing.T, s *fixture.Stage) {
			defer fixture.StartServer(t, s.Fleet, "web.test", sleepByPath)()
			s.CallPort("GET", "/3s?token=secret", "X-Forwarded-For", "192.0.2.7")
			time.Sleep(time.Second)
			gone := s.CallPort("GET", "/a%0Ab;session=secret")
			time.Sleep(time.Second)
			gone.HangUp()
			s.StartCallTo("POST", "http://"+s.RoutePort()+"/2s", strings.NewReader("hello")).Want(t, 200, "done")
			s.StartViaRequest("GET", "/via/api/4s", "", "X-Aqueduct-User-Id", "ada").Want(t, 200, "done")
			s.StartViaRequest("GET", "/via/typo/x", "").Want(t, 404, "")
			s.CallPort("GET", "/1h", "Sec-Fetch-Mode", "navigate").Want(t, 504, "<h1>504 Gateway Timeout</h1>")

			wantAccessLine(t, s.Node, "route=api method=GET path=/3s client=192.0.2.7 user_id=ip-192.0.2.7 status=200 backend="+name)
			wantAccessLine(t, s.Node, "path=/a%0Ab status=499 wait_ms=1001 backend_ms=0")
			wantAccessLine(t, s.Node, "method=POST request_bytes=5 response_bytes=4 duration_ms=2997 wait_ms=997 backend_ms=2000")
			wantAccessLine(t, s.Node, "path=/4s user_id=ada backend_ms=4000 backend="+name)
			wantAccessLine(t, s.Node, "route=typo status=404")
			wantAccessLine(t, s.Node, "path=/1h status=504 backend_ms=5000 backend="+name)
		}, withAccessLog)
	}
}

func TestAccessLogLinksAForwardedRequest(t *testing.T) {
	fixture.RunCluster(t, "static", 2, func(t *testing.T, r *fixture.Cluster) {
		defer fixture.StartServer(t, r.Fleet, "web.test", sleepByPath)()
		owner := r.EnterBesideOwner()
		c := r.CallPort("GET", "/2s").Want(t, 200, "done")
		wantAccessLine(t, r.Node, "path=/2s duration_ms=2000 job_id="+c.ID())
		wantAccessLine(t, owner, "path=/2s backend_ms=2000 forwarded=true job_id="+c.ID())
	}, smallSite, withAccessLog)
}
