package nodetest_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
)

func TestRevocationClosesTheUsersEventStreams(t *testing.T) {
	s := newTeamStage(t)
	runCluster(t, "static", 2, func(t *testing.T, r *testCluster) {
		s.stage = r.stage
		defer serveHTTP(t, r.Fleet, "web.test", func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Content-Type", "text/event-stream")
			fmt.Fprint(w, "data: hello\n\n")
			http.NewResponseController(w).Flush()
			<-r.Context().Done()
		})()
		streams := map[string][]*viaCall{}
		for _, user := range []string{"ada", "bob"} {
			token := []string{"X-Aqueduct-Token", "token-of-" + user}
			created := s.as(user, "POST", "/jobs", `{"idempotent_key":"k","method":"GET","url":"http://target.test/","delay_ms":60000}`)
			var job client.Job
			if err := json.Unmarshal([]byte(created.want(t, http.StatusCreated, "").body), &job); err != nil {
				t.Fatal(err)
			}
			for _, s.node = range r.nodes {
				streams[user] = append(streams[user],
					s.callPort("GET", "/events", token...), s.startViaRequest("GET", "/jobs/"+job.JobID+"/stream", "", token...))
			}
		}
		time.Sleep(5 * time.Second)
		s.setUsers(t, "bob")
		for _, s.node = range r.nodes {
			s.operate("/reload")
		}
		time.Sleep(time.Second)
		for user, calls := range streams {
			for i, c := range calls {
				closed := chans.Poll(c.done)
				if c.hangUp(); closed != (user == "ada") || c.wait().status != http.StatusOK {
					t.Errorf("stream %d of %s has status %d, and is closed: %v", i, user, c.wait().status, closed)
				}
			}
		}
		time.Sleep(time.Minute) // the jobs run
	}, s.configure, ownPort(node.Route{URLs: "http://web.test", MaxConcurrent: 4}))
}
