package jobs_test

import (
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// result looks up a job's result by its key.
func result(s *fixture.Stage, user, key string) (int, string) {
	s.T.Helper()
	return s.Ask(http.MethodGet, "/results?user_id="+user+"&idempotent_key="+key, "")
}

// A node without a shared store serves its own jobs' results by key.
func TestResultByKey(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Text("done").Late(5 * time.Second))
		id := s.Submit()
		if status, answer := result(s, "user", "key-1"); status != 404 || answer != `{"error":"job result not found"}`+"\n" {
			t.Errorf("before the end: %d %s", status, answer)
		}
		s.Settled(id)
		status, answer := result(s, "user", "key-1")
		for _, want := range []string{`"job_id":"` + id + `"`, `"status":"completed"`, `"response_status":200`, `"body":"done"`} {
			if status != 200 || !strings.Contains(answer, want) {
				t.Errorf("got %d %s, which lacks %s", status, answer, want)
			}
		}
		if status, _ := result(s, "user", "key-2"); status != 404 {
			t.Errorf("an unknown key: %d", status)
		}
	})
}

// Every node of a cluster serves a job's result by key.
func TestResultByKeyInACluster(t *testing.T) {
	fixture.RunWithEachProvider(t, 3, func(t *testing.T, r *fixture.Cluster) {
		r.Target.Reply(nodetest.Text("done"))
		id := r.SubmitAt(r.Nodes[0], r.Submission())
		r.Idle()
		for _, n := range r.Nodes {
			r.Node = n
			if status, answer := result(r.Stage, "user", "key-1"); status != 200 || !strings.Contains(answer, id) || !strings.Contains(answer, `"body":"done"`) {
				t.Errorf("%s: got %d %s", n.Name, status, answer)
			}
			if status, answer := result(r.Stage, "user", "unknown"); status != 404 {
				t.Errorf("%s: an unknown key: %d %s", n.Name, status, answer)
			}
		}
	})
}

// While the node that may hold a result is down, the lookup does not report it as not found.
func TestResultByKeyWhileItsNodeIsDown(t *testing.T) {
	fixture.RunCluster(t, "static", 3, func(t *testing.T, r *fixture.Cluster) {
		r.SubmitAt(r.Nodes[0], r.Submission())
		r.Idle()
		holder := r.Nodes[slices.IndexFunc(r.Nodes, func(n *nodetest.Node) bool { return n.Gauge("aquifer_attempts_total") > 0 })]
		holder.Kill(nodetest.ProcessDeath)
		for _, n := range r.Nodes {
			r.Node = n
			if n == holder {
				continue
			}
			if status, answer := result(r.Stage, "user", "key-1"); status != 502 || !strings.Contains(answer, holder.Name) {
				t.Errorf("%s: got %d %s", n.Name, status, answer)
			}
		}
	})
}
