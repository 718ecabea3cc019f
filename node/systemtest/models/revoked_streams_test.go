package models_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func TestRevocationClosesTheUsersEventStreams(t *testing.T) {
	s := newTeamStage(t)
	fixture.RunCluster(t, "static", 2, func(t *testing.T, r *fixture.Cluster) {
		s.Stage = r.Stage
		defer fixture.StartServer(t, r.Fleet, "web.test", func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Content-Type", "text/event-stream")
			fmt.Fprint(w, "data: hello\n\n")
			http.NewResponseController(w).Flush()
			<-r.Context().Done()
		})()
		streams := map[string][]*fixture.ViaCall{}
		for _, user := range []string{"ada", "bob"} {
			token := []string{"X-Aqueduct-Token", "token-of-" + user}
			created := s.As(user, "POST", "/jobs", `{"idempotent_key":"k","method":"GET","url":"http://target.test/","delay_ms":60000}`)
			var job client.Job
			if err := json.Unmarshal([]byte(created.Want(t, http.StatusCreated, "").Body), &job); err != nil {
				t.Fatal(err)
			}
			for _, s.Node = range r.Nodes {
				streams[user] = append(streams[user],
					s.CallPort("GET", "/events", token...), s.StartViaRequest("GET", "/jobs/"+job.JobID+"/stream", "", token...))
			}
		}
		time.Sleep(5 * time.Second)
		s.setUsers(t, "bob")
		for _, s.Node = range r.Nodes {
			s.operate("/reload")
		}
		time.Sleep(time.Second)
		for user, calls := range streams {
			for i, c := range calls {
				closed := chans.Poll(c.Done)
				if c.HangUp(); closed != (user == "ada") || c.Wait().Status != http.StatusOK {
					t.Errorf("stream %d of %s has status %d, and is closed: %v", i, user, c.Wait().Status, closed)
				}
			}
		}
		time.Sleep(time.Minute) // the jobs run
	}, s.configure, fixture.OwnPort(node.Route{URLs: "http://web.test", MaxConcurrent: 4}))
}
