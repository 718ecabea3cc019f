package nodetest_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

// withUserTokens gives each user the token "token-of-" and the name.
func withUserTokens(c *node.Config) {
	c.Auth.UserTokens = []string{"ada=token-of-ada", "bob=token-of-bob", "ada:x=token-of-ada:x"}
}

// as sends a request with a user's token. headers are further pairs of a name and a value.
func (s *stage) as(user, method, path, body string, headers ...string) *viaCall {
	return s.startViaRequest(method, path, body, append(headers, "X-Aqueduct-Token", "token-of-"+user)...).wait()
}

var firstJobID = regexp.MustCompile(`[0-9a-f]{32}`)

// jobRequests are the method and the end of the path of each request about a job.
var jobRequests = [][2]string{
	{"GET", ""}, {"GET", "/stream"}, {"GET", "/response"}, {"POST", "/cancel"}, {"POST", "/redrive"}, {"POST", "/webhook/redrive"},
}

func TestUserTokenReachesOnlyItsOwnJobsThroughAnyNode(t *testing.T) {
	runCluster(t, "static", 2, func(t *testing.T, r *testCluster) {
		r.target.Reply(nodetest.Text("private"))
		for i, n := range r.nodes {
			r.node = n
			body := fmt.Sprintf(`{"idempotent_key": "k%d", "method": "GET", "url": "http://target.test/", "webhook_url": "http://receiver.test/"}`, i)
			id := firstJobID.FindString(r.as("ada", "POST", "/jobs", body).want(t, 201, "").body)
			time.Sleep(10 * time.Second)
			for _, r.node = range r.nodes {
				for _, q := range jobRequests {
					missing := strings.Repeat("1", len(id))
					got, want := r.as("bob", q[0], "/jobs/"+id+q[1], ""), r.as("bob", q[0], "/jobs/"+missing+q[1], "")
					if got.status != 404 || got.body != strings.Replace(want.body, missing, id, 1) || len(got.header) != len(want.header) {
						t.Errorf("%s: Bob got %d %v %s, and for a missing job %v %s", q, got.status, got.header, got.body, want.header, want.body)
					}
					if own := r.as("ada", q[0], "/jobs/"+id+q[1], ""); own.status/100 != 2 && own.status != http.StatusConflict {
						t.Errorf("%s: Ada got %d %s", q, own.status, own.body)
					}
				}
				r.as("ada", "GET", fmt.Sprint("/results?idempotent_key=k", i), "").want(t, 200, "private")
				r.as("bob", "GET", fmt.Sprint("/results?idempotent_key=k", i), "").want(t, 404, "")
				r.as("bob", "GET", "/jobs", "").want(t, 200, `"jobs":[]`)
			}
		}
	}, withUserTokens)
}

func TestUserTokenSetsTheUserOfARouteCall(t *testing.T) {
	runCluster(t, "static", 2, func(t *testing.T, r *testCluster) {
		r.target.Reply(nodetest.Text("for ada"), nodetest.Text("for bob"))
		for _, r.node = range r.nodes {
			for _, user := range []string{"ada", "bob"} {
				id := r.as(user, "POST", "/via/api/chat", "", "Idempotency-Key", "k").want(t, 200, "for "+user).id()
				r.as(user, "GET", "/jobs/"+id, "").want(t, 200, `"user_id":"`+user+`"`)
			}
			r.as("ada", "POST", "/via/api/chat", "", "Connection", "X-Aqueduct-User-ID").want(t, 403, "Connection")
		}
		r.wantTargetRequests(2)
		hasToken := func(q nodetest.Request) bool { return strings.Contains(fmt.Sprint(q.Header), "token-of") }
		if slices.ContainsFunc(r.target.Requests(), hasToken) {
			t.Error("a token reached the target")
		}
	}, withUserTokens, route(0))
}

// A node of an earlier release serves every signed request, whatever its user.
func TestPeerGetsOnlyAReadOfAnotherUsersJob(t *testing.T) {
	runCluster(t, "static", 2, func(t *testing.T, r *testCluster) {
		r.nodes[1].Kill(nodetest.ProcessDeath)
		older, id := r.Add(nodetest.NewServer(r.nodes[1].Machine, "80")), strings.Repeat("1", 32)
		older.Reply(nodetest.Text(`{"job_id": "` + id + `", "user_id": "bob"}`))
		for _, q := range jobRequests {
			r.as("ada", q[0], "/jobs/"+id+q[1], "").want(t, 404, "job not found")
		}
		for _, q := range older.Requests() {
			if strings.HasPrefix(q.Path, "/jobs") && (q.Method != http.MethodGet || q.Path != "/jobs/"+id) {
				t.Errorf("the peer got %s %s", q.Method, q.Path)
			}
		}
		older.Reply(nodetest.Text("<html>a gateway's page</html>"))
		r.as("ada", "POST", "/jobs/"+id+"/cancel", "").want(t, 502, "unreadable")
	}, withUserTokens)
}

func TestUserTokenHoldsInOtherRegions(t *testing.T) {
	inRegions(t, threeRegions(), withUserTokens, func(t *testing.T, g *regional) {
		as := func(user, method, region, path, body string) regionalResponse {
			return g.send(method, region, path, body, "X-Aqueduct-Token", "token-of-"+user)
		}
		g.respond(nodetest.Status(503), "ord")
		g.want(as("ada", "POST", "ord", "/proxy", g.job("POST", keyForAMS, map[string]any{"user_id": nil})), 200, "ams", "ams")
		id := firstJobID.FindString(as("ada", "GET", "ams", "/jobs", "").body)
		g.want(as("ada", "GET", "ord", "/jobs/"+id, ""), 200, "ams", `"user_id":"ada"`)
		for _, q := range jobRequests {
			g.want(as("bob", q[0], "ord", "/jobs/"+id+q[1], ""), 404, "", "job not found")
		}
	})
}

func TestUserTokenHasItsOwnWebSocketSessions(t *testing.T) {
	runCluster(t, "static", 2, func(t *testing.T, r *testCluster) {
		s := newWSStage(t, r.Fleet)
		open := func(user, id, want string) {
			t.Helper()
			_, backend := s.open(r.node.URL(), "session_id="+id, wsHeader("X-Aqueduct-Token", "token-of-"+user))
			if got := backend.header.Get("X-Aqueduct-Session-Id"); got != want {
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
		for _, r.node = range r.nodes {
			r.as("ada", "GET", "/websocket/transcript?session_id=s0", "").want(t, 200, adas[0])
			r.as("ada", "GET", "/websocket/transcript?session_id="+adas[0], "").want(t, 200, adas[0])
			r.as("bob", "GET", "/websocket/transcript?session_id=s0", "").want(t, 404, "no transcript")
			r.as("bob", "GET", "/websocket/transcript?key="+transcript.KeyOf(adas[0]).String(), "").want(t, 403, "session_id")
			if got := r.sessionsOf("ada"); !slices.Equal(got, adas) {
				t.Errorf("Ada's sessions are %v", got)
			}
		}
	}, withUserTokens)
}

// sessionsOf lists a user's sessions in pages of two, and returns their sorted IDs.
func (s *stage) sessionsOf(user string) (ids []string) {
	s.t.Helper()
	for cursor := ""; ; {
		var page struct {
			Sessions []struct {
				Key string
				ID  string `json:"session_id"`
			}
			Next string `json:"next_cursor"`
		}
		if err := json.Unmarshal([]byte(s.as(user, "GET", "/websocket/sessions?limit=2&cursor="+cursor, "").body), &page); err != nil {
			s.t.Fatal(err)
		}
		for _, session := range page.Sessions {
			ids = append(ids, session.ID)
		}
		if cursor = page.Next; cursor == "" {
			return slices.Sorted(slices.Values(ids))
		}
		if len(page.Sessions) != 2 || cursor != page.Sessions[1].Key {
			s.t.Fatalf("the page %+v reveals other sessions", page)
		}
	}
}
