package jobs_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

type deletionPage struct {
	Deleted []string
	Kept    int
	Cursor  string `json:"next_cursor"`
	Skipped []struct {
		ID string `json:"node_id"`
	} `json:"skipped_nodes"`
}

func deleteAt(s *fixture.Stage, path string, headers ...string) *fixture.ViaCall {
	return s.StartViaRequest("DELETE", path, "", headers...).Wait()
}

// deleteMatching requests all pages of a deletion, and returns their sum.
func deleteMatching(s *fixture.Stage, filter string) (sum deletionPage) {
	s.T.Helper()
	for {
		page := fixture.OKJSON[deletionPage](s.T, deleteAt(s, "/jobs?"+filter+"&cursor="+sum.Cursor))
		sum.Deleted = append(sum.Deleted, page.Deleted...)
		sum.Skipped = append(sum.Skipped, page.Skipped...)
		sum.Kept += page.Kept
		if sum.Cursor = page.Cursor; sum.Cursor == "" {
			return sum
		}
	}
}

func wantDeleted(s *fixture.Stage, ids ...string) {
	s.T.Helper()
	for _, id := range ids {
		if status, body := s.Ask("GET", "/jobs/"+id, ""); status != 404 {
			s.T.Fatalf("%s returns a deleted job: %d %.200s", s.Node.Name, status, body)
		}
	}
}

func TestDeletedJobLeavesNoResultAndFreesItsKey(t *testing.T) {
	fixture.OnBothStores(t, func(t *testing.T, s *fixture.Stage) {
		sameKey := func(sub *client.Submission) { sub.IdempotentKey = "k" }
		id := s.Settled(s.Submit(sameKey)).JobID
		deleteAt(s, "/jobs/"+id).Want(t, 200, `{"job_id":"`+id+`","deleted":true}`)
		wantDeleted(s, id)
		deleteAt(s, "/jobs/"+id).Want(t, 404, "job not found")
		deleteAt(s, "/jobs/nonsense").Want(t, 404, "job not found")
		s.StartViaRequest("GET", "/results?user_id=user&idempotent_key=k", "").Want(t, 404, "not found")
		s.Settled(s.Submit(sameKey))
		s.WantTargetRequests(2)
	})
}

func TestDeletionSurvivesAPowerCut(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		id := s.Settled(s.Submit()).JobID
		time.Sleep(time.Second)
		deleteAt(s, "/jobs/"+id).Want(t, 200, id)
		s.Node.Kill(nodetest.PowerCut)
		s.Node.Start()
		wantDeleted(s, id)
	})
}

func TestDeletionKeepsJobsWithWorkLeft(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Receiver.Reply(nodetest.Status(503))
		waiting, delivering := s.Submit(fixture.DelayedBy(time.Hour)), s.Ended(s.Submit()).JobID
		finished := s.Ended(s.Submit(fixture.NoWebhook)).JobID
		deleteAt(s, "/jobs/"+waiting).Want(t, 409, "POST /jobs/"+waiting+"/cancel")
		deleteAt(s, "/jobs/"+delivering).Want(t, 409, "POST /jobs/"+delivering+"/webhook/cancel")
		if got := deleteMatching(s, "all=true&limit=1"); !slices.Equal(got.Deleted, []string{finished}) || got.Kept != 2 {
			t.Errorf("got %+v", got)
		}
		s.WantJobs("queued, completed")
		s.StartViaRequest("POST", "/jobs/"+waiting+"/cancel", "").Want(t, 200, "cancelled")
	})
}

func TestDeletionLeavesTheJobsOfABatch(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Answer(fixture.EchoAfter(15 * time.Second))
		batch := s.KeyHolder().Start(2)
		time.Sleep(10 * time.Second)
		deleteAt(s, "/jobs/"+s.JobIDs()[0]).Want(t, 409, "DELETE /batches/")
		s.KeyHolder().Await(batch)
		if got := deleteMatching(s, "all=true"); len(got.Deleted) != 0 {
			t.Errorf("got %+v", got)
		}
		s.KeyHolder().WantEchoes(batch, 2)
	}, fixture.LocalBatches)
}

func TestDeletionRejectsBadFiltersAndOtherSites(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		id := s.Settled(s.Submit()).JobID
		for filter, text := range map[string]string{
			"": "all=true", "scope=fleet&limit=5": "all=true", "receiver=*": "all=true", "all=false": "all must be true",
			"user_id=": "must not be empty", "user=user": "a parameter must be one of",
			"all=true&status=queued": "status must be", "all=true&webhook=pending": "webhook must not be",
		} {
			deleteAt(s, "/jobs?"+filter).Want(t, 400, text)
		}
		s.StartViaRequest("DELETE", "/jobs?all=true", `{"user_id":"other"}`).Want(t, 400, "the body must be empty")
		for _, path := range []string{"/jobs?all=true", "/jobs/" + id} {
			deleteAt(s, path, "Origin", "https://other.example").Want(t, 403, "Origin must be")
			deleteAt(s, path, "Sec-Fetch-Site", "cross-site").Want(t, 403, "browser")
		}
		s.WantJobs("completed")
	})
}

func TestDeletionDropsResponsesAndRecordsOutsideTheStore(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		response := fixture.Numbered(400_000)
		s.Target.Reply(nodetest.Text(response))
		id := s.StartVia("Idempotency-Key", "k").WantBody(t, response).ID()
		if s.Node.Gauge("aquifer_spool_bytes") == 0 {
			t.Fatal("the response was not spooled")
		}
		deleteAt(s, "/jobs/"+id).Want(t, 200, id)
		if s.ReadResponse(id, "").Want(t, 404, "not found"); s.Node.Gauge("aquifer_spool_bytes") != 0 {
			t.Error("the response is still spooled")
		}
	}, fixture.Route(0))
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.CallPort("GET", "/").Wait()
		s.CallPort("GET", "/").Wait()
		ids := s.JobIDs()
		deleteAt(s, "/jobs/"+ids[0]).Want(t, 200, ids[0])
		if wantDeleted(s, ids[0]); !slices.Equal(s.JobIDs(), ids[1:]) {
			t.Errorf("%v are left of %v", s.JobIDs(), ids)
		}
	}, fixture.OwnPort(node.Route{URL: "http://target.test"}))
}

func TestDeletionFreesAFullDisk(t *testing.T) {
	t.Parallel()
	for name, last := range map[string]func(*nodetest.Disk){
		"of jobs":     func(*nodetest.Disk) {},
		"to the brim": func(d *nodetest.Disk) { d.Resize(d.Used()) },
	} {
		t.Run(name, func(t *testing.T) {
			nodetest.Run(t, func(t *testing.T, f *nodetest.Fleet) {
				s := &fixture.Stage{Fleet: f, T: t, Target: f.Target("target.test"), Receiver: f.Receiver("receiver.test")}
				s.Node = f.NewNode("one", fixture.Takes(100, 4))
				s.Node.Disk.Resize(32 << 20)
				s.Node.MayFail = true
				s.Node.Start()
				ids, _ := fill(s)
				s.Node.WaitIdle()
				last(s.Node.Disk)
				if got := deleteMatching(s, "all=true"); len(got.Deleted) != len(ids) {
					t.Errorf("deleted %d of %d jobs", len(got.Deleted), len(ids))
				}
				reopens(s, 5*time.Minute)
			})
		})
	}
}

// finishInCluster finishes a job for each of 12 users.
func finishInCluster(r *fixture.Cluster) (subs []client.Submission, ids []string) {
	for i := range 12 {
		subs = append(subs, r.Submission(fixture.User(fmt.Sprint("user-", i))))
		ids = append(ids, r.SubmitAt(r.Nodes[0], subs[i]))
	}
	r.Idle()
	return subs, ids
}

func TestDeletionRemovesAllCopiesInACluster(t *testing.T) {
	fixture.RunWithEachProvider(t, 3, func(t *testing.T, r *fixture.Cluster) {
		subs, ids := finishInCluster(r)
		for _, n := range r.Nodes {
			n.Stop()
			n.Start()
			time.Sleep(10 * time.Second)
		}
		for _, id := range ids[:6] {
			deleteAt(r.Stage, "/jobs/"+id).Want(t, 200, id)
		}
		if got := deleteMatching(r.Stage, "status=completed&limit=4"); len(got.Deleted) != 6 || got.Skipped != nil {
			t.Errorf("got %+v", got)
		}
		time.Sleep(5 * time.Minute)
		for _, r.Node = range r.Nodes {
			wantDeleted(r.Stage, ids...)
		}
		for i, sub := range subs {
			if r.SubmitAt(r.Node, sub) == ids[i] {
				t.Errorf("job %s still has its idempotency key", ids[i])
			}
		}
	})
}

func TestDeletionNamesTheMembersThatItHasNotReachedAndHoldsAtTheirReturn(t *testing.T) {
	fixture.RunWithEachProvider(t, 3, func(t *testing.T, r *fixture.Cluster) {
		_, ids := finishInCluster(r)
		time.Sleep(10 * time.Second)
		r.Nodes[2].Kill(nodetest.ProcessDeath)
		time.Sleep(2 * time.Minute)
		deleteAt(r.Stage, "/jobs/"+ids[0]).Want(t, 200, "operation_id")
		deleteAt(r.Stage, "/jobs/"+ids[0]).Want(t, 503, "node-2") // for all that this node knows, that one has it unfinished
		for range 2 {                                             // the second finds no job
			if got := deleteMatching(r.Stage, "all=true"); len(got.Skipped) != 1 || got.Skipped[0].ID != "node-2" {
				t.Errorf("got %+v", got)
			}
		}
		r.Nodes[2].Start()
		time.Sleep(time.Minute)
		if got := deleteMatching(r.Stage, "all=true"); len(got.Deleted) > 0 || got.Skipped != nil {
			t.Errorf("got %+v", got)
		}
		wantDeleted(r.Stage, ids...)
	}, fixture.WithoutCopies)
}

func TestUserTokenDeletesOnlyItsOwnJobsInACluster(t *testing.T) {
	fixture.RunCluster(t, "static", 3, func(t *testing.T, r *fixture.Cluster) {
		submit := func(user string) string {
			body := `{"idempotent_key":"k","method":"GET","url":"` + r.Target.URL("/") + `"}`
			return fixture.FirstJobID.FindString(r.As(user, "POST", "/jobs", body).Want(t, 201, "").Body)
		}
		adas, bobs := submit("ada"), submit("bob")
		time.Sleep(time.Minute)
		for _, r.Node = range r.Nodes {
			r.As("ada", "DELETE", "/jobs/"+bobs, "").Want(t, 404, "job not found")
		}
		r.As("ada", "DELETE", "/jobs", "").Want(t, 400, "all=true")
		r.As("ada", "DELETE", "/jobs?all=true", "").Want(t, 200, `{"deleted":["`+adas+`"]}`)
		r.As("bob", "DELETE", "/jobs/"+bobs, "").Want(t, 200, bobs)
	}, fixture.WithUserTokens)
}

func TestRedriveByFilterReportsItsOldestJob(t *testing.T) {
	fixture.RunCluster(t, "static", 3, func(t *testing.T, r *fixture.Cluster) {
		r.Receiver.Reply(nodetest.Status(400))
		var created []int64
		for i := range 4 {
			created = append(created, r.Settled(r.Submit(fixture.User(fmt.Sprint("user-", i)))).CreatedAt)
			time.Sleep(time.Minute)
		}
		for _, path := range []string{"/webhooks/redrive?webhook=rejected", "/jobs/redrive?status=completed&scope=region"} {
			var page struct {
				Oldest int64 `json:"oldest_created_at"`
			}
			_, body := r.Ask("POST", fmt.Sprint(path, "&since=", created[1]), "")
			if err := json.Unmarshal([]byte(body), &page); err != nil || page.Oldest != created[1] {
				t.Errorf("%s: got %s, want %d", path, body, created[1])
			}
			r.Idle()
		}
		if _, body := r.Ask("POST", "/jobs/redrive?user_id=nobody", ""); strings.Contains(body, "oldest") {
			t.Errorf("got %s", body)
		}
	})
}
