package jobs_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

// jobRequests are the method and the end of the path of each request about a job.
var jobRequests = [][2]string{
	{"GET", ""}, {"GET", "/stream"}, {"GET", "/response"}, {"POST", "/cancel"}, {"POST", "/redrive"}, {"POST", "/webhook/redrive"},
	{"POST", "/webhook/cancel"},
}

func TestUserTokenReachesOnlyItsOwnJobsThroughAnyNode(t *testing.T) {
	fixture.RunCluster(t, "static", 2, func(t *testing.T, r *fixture.Cluster) {
		r.Target.Reply(nodetest.Text("private"))
		for i, n := range r.Nodes {
			r.Node = n
			body := fmt.Sprintf(`{"idempotent_key": "k%d", "method": "GET", "url": "http://target.test/", "webhook_url": "http://receiver.test/"}`, i)
			id := fixture.FirstJobID.FindString(r.As("ada", "POST", "/jobs", body).Want(t, 201, "").Body)
			time.Sleep(10 * time.Second)
			for _, r.Node = range r.Nodes {
				for _, q := range jobRequests {
					missing := strings.Repeat("1", len(id))
					got, want := r.As("bob", q[0], "/jobs/"+id+q[1], ""), r.As("bob", q[0], "/jobs/"+missing+q[1], "")
					if got.Status != 404 || got.Body != strings.Replace(want.Body, missing, id, 1) || len(got.Header) != len(want.Header) {
						t.Errorf("%s: Bob got %d %v %s, and for a missing job %v %s", q, got.Status, got.Header, got.Body, want.Header, want.Body)
					}
					if own := r.As("ada", q[0], "/jobs/"+id+q[1], ""); own.Status/100 != 2 && own.Status != http.StatusConflict {
						t.Errorf("%s: Ada got %d %s", q, own.Status, own.Body)
					}
				}
				r.As("ada", "GET", fmt.Sprint("/results?idempotent_key=k", i), "").Want(t, 200, "private")
				r.As("bob", "GET", fmt.Sprint("/results?idempotent_key=k", i), "").Want(t, 404, "")
				r.As("bob", "GET", "/jobs", "").Want(t, 200, `"jobs":[]`)
			}
		}
	}, fixture.WithUserTokens)
}

func TestUserTokenSetsTheUserOfARouteCall(t *testing.T) {
	fixture.RunCluster(t, "static", 2, func(t *testing.T, r *fixture.Cluster) {
		r.Target.Reply(nodetest.Text("for ada"), nodetest.Text("for bob"))
		for _, r.Node = range r.Nodes {
			for _, user := range []string{"ada", "bob"} {
				id := r.As(user, "POST", "/via/api/chat", "", "Idempotency-Key", "k").Want(t, 200, "for "+user).ID()
				r.As(user, "GET", "/jobs/"+id, "").Want(t, 200, `"user_id":"`+user+`"`)
			}
			r.As("ada", "POST", "/via/api/chat", "", "Connection", "X-Aqueduct-User-ID").Want(t, 403, "Connection")
		}
		r.WantTargetRequests(2)
		hasToken := func(q nodetest.Request) bool { return strings.Contains(fmt.Sprint(q.Header), "token-of") }
		if slices.ContainsFunc(r.Target.Requests(), hasToken) {
			t.Error("a token reached the target")
		}
	}, fixture.WithUserTokens, fixture.Route(0))
}

// A node of an earlier release serves every signed request, whatever its user.
func TestPeerGetsOnlyAReadOfAnotherUsersJob(t *testing.T) {
	fixture.RunCluster(t, "static", 2, func(t *testing.T, r *fixture.Cluster) {
		r.Nodes[1].Kill(nodetest.ProcessDeath)
		older, id := r.Add(nodetest.NewServer(r.Nodes[1].Machine, "80")), strings.Repeat("1", 32)
		older.Reply(nodetest.Text(`{"job_id": "` + id + `", "user_id": "bob"}`))
		for _, q := range jobRequests {
			r.As("ada", q[0], "/jobs/"+id+q[1], "").Want(t, 404, "job not found")
		}
		for _, q := range older.Requests() {
			if strings.HasPrefix(q.Path, "/jobs") && (q.Method != http.MethodGet || q.Path != "/jobs/"+id+"?result=start") {
				t.Errorf("the peer got %s %s", q.Method, q.Path)
			}
		}
		older.Reply(nodetest.Text("<html>a gateway's page</html>"))
		r.As("ada", "POST", "/jobs/"+id+"/cancel", "").Want(t, 502, "unreadable")
	}, fixture.WithUserTokens)
}

func TestUserTokenHoldsInOtherRegions(t *testing.T) {
	fixture.InRegions(t, fixture.ThreeRegions(), fixture.WithUserTokens, func(t *testing.T, g *fixture.Regional) {
		as := func(user, method, region, path, body string) fixture.RegionalResponse {
			return g.Send(method, region, path, body, "X-Aqueduct-Token", "token-of-"+user)
		}
		g.Respond(nodetest.Status(503), "ord")
		g.Want(as("ada", "POST", "ord", "/proxy", g.Job("POST", fixture.KeyForAMS, map[string]any{"user_id": nil})), 200, "ams", "ams")
		id := fixture.FirstJobID.FindString(as("ada", "GET", "ams", "/jobs", "").Body)
		g.Want(as("ada", "GET", "ord", "/jobs/"+id, ""), 200, "ams", `"user_id":"ada"`)
		for _, q := range jobRequests {
			g.Want(as("bob", q[0], "ord", "/jobs/"+id+q[1], ""), 404, "", "job not found")
		}
	})
}

func TestUserTokenHasItsOwnWebSocketSessions(t *testing.T) {
	fixture.RunCluster(t, "static", 2, func(t *testing.T, r *fixture.Cluster) {
		s := fixture.NewWSStage(t, r.Fleet)
		open := func(user, id, want string) {
			t.Helper()
			_, backend := s.Open(r.Node.URL(), "session_id="+id, fixture.WSHeader("X-Aqueduct-Token", "token-of-"+user))
			if got := backend.Header.Get("X-Aqueduct-Session-Id"); got != want {
				t.Errorf("the backend got the session %q, want %q", got, want)
			}
		}
		var adas []string
		for i := range 5 {
			adas = append(adas, fmt.Sprint("user:ada:s", i))
			open("ada", fmt.Sprint("s", i), adas[i])
			open("bob", adas[i], "user:bob:"+adas[i])
		}
		open("ada:x", "s", "user:ada%3Ax:s")
		for _, r.Node = range r.Nodes {
			r.As("ada", "GET", "/websocket/transcript?session_id=s0", "").Want(t, 200, adas[0])
			r.As("ada", "GET", "/websocket/transcript?session_id="+adas[0], "").Want(t, 200, adas[0])
			r.As("bob", "GET", "/websocket/transcript?session_id=s0", "").Want(t, 404, "no transcript")
			r.As("bob", "GET", "/websocket/transcript?key="+transcript.KeyOf(adas[0]).String(), "").Want(t, 403, "session_id")
			if got := sessionsOf(r.Stage, "ada"); !slices.Equal(got, adas) {
				t.Errorf("Ada's sessions are %v", got)
			}
		}
	}, fixture.WithUserTokens)
}

// sessionsOf lists a user's sessions in pages of two, and returns their sorted IDs.
func sessionsOf(s *fixture.Stage, user string) (ids []string) {
	s.T.Helper()
	for cursor := ""; ; {
		var page struct {
			Sessions []struct {
				Key string
				ID  string `json:"session_id"`
			}
			Next string `json:"next_cursor"`
		}
		if err := json.Unmarshal([]byte(s.As(user, "GET", "/websocket/sessions?limit=2&cursor="+cursor, "").Body), &page); err != nil {
			s.T.Fatal(err)
		}
		for _, session := range page.Sessions {
			ids = append(ids, session.ID)
		}
		if cursor = page.Next; cursor == "" {
			return slices.Sorted(slices.Values(ids))
		}
		if len(page.Sessions) != 2 || cursor != page.Sessions[1].Key {
			s.T.Fatalf("the page %+v reveals other sessions", page)
		}
	}
}
