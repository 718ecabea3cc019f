package jobs_test

import (
	"errors"
	"fmt"
	"iter"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// crashUnlessSQLite kills and restarts the node. A simulated crash would not release the lock on a SQLite file.
func crashUnlessSQLite(s *fixture.Stage) {
	onPebble := true
	s.Node.Configure(func(c *node.Config) { onPebble = c.StoreBackend != "sqlite" })
	if onPebble {
		s.Node.Kill(nodetest.ProcessDeath)
		s.Node.Start()
	}
}

// untilFailure returns the results of an iteration, and the error that has ended it.
func untilFailure[T any](results iter.Seq2[T, error]) (all []T, _ error) {
	for result, err := range results {
		if err != nil {
			return all, err
		}
		all = append(all, result)
	}
	return all, nil
}

func cancelMatching(s *fixture.Stage, q client.Query) []string {
	s.T.Helper()
	ids, err := untilFailure(s.Node.Client().CancelMatching(s.T.Context(), q))
	if err != nil {
		s.T.Fatalf("cancel: %v", err)
	}
	return ids
}

func redriveMatching(s *fixture.Stage, q client.Query, authorization string) []client.Receipt {
	s.T.Helper()
	changes := client.HeaderChanges{Headers: map[string]string{"authorization": authorization}}
	q.Target = s.Target.URL("/")
	receipts, err := untilFailure(s.Node.Client().RedriveMatching(s.T.Context(), q, changes))
	if err != nil {
		s.T.Fatalf("redrive: %v", err)
	}
	return receipts
}

// acceptOnly makes a server respond with 401 to any other Authorization.
func acceptOnly(server *nodetest.Server, authorization string) {
	server.Answer(func(q nodetest.Request) nodetest.Reply {
		if !slices.Equal(q.Header["Authorization"], []string{authorization}) {
			return nodetest.Status(http.StatusUnauthorized)
		}
		return nodetest.Text("ok")
	})
}

func withStaleKey(sub *client.Submission) {
	sub.Headers = map[string]string{"Authorization": "stale", "X-Kept": "yes"}
}

func TestCancelByFilter(t *testing.T) {
	fixture.OnBothStores(t, func(t *testing.T, s *fixture.Stage) {
		s.Settled(s.Submit()) // key-1
		s.Target.Reply(nodetest.Hang())
		early := s.Submit(fixture.DelayedBy(time.Hour))
		<-time.After(time.Second)
		since := time.Now()
		running, waiting, delayed := s.Submit(), s.Submit(), s.Submit(fixture.DelayedBy(time.Hour))
		bobs := s.Submit(fixture.User("bob"), fixture.DelayedBy(time.Hour))
		for _, step := range []struct {
			q    client.Query
			want []string
		}{
			{client.Query{KeyPrefix: "key-1"}, nil},
			{client.Query{Target: "other.test"}, nil},
			{client.Query{UserID: "user", Since: since, PageSize: 2}, []string{delayed, waiting, running}},
			{client.Query{KeyPrefix: "key-2"}, []string{early}},
			{client.Query{All: true}, []string{bobs}},
		} {
			if got := cancelMatching(s, step.q); !slices.Equal(got, step.want) {
				t.Errorf("%+v cancelled %v, want %v", step.q, got, step.want)
			}
		}
		s.Node.Stop()
		s.Node.Start()
		if got := s.List(client.Query{Reason: job.ReasonCancelled}); len(got) != 5 {
			t.Errorf("%d jobs are cancelled after a restart, want 5", len(got))
		}
	}, fixture.Takes(100, 1))
}

func TestInvalidFiltersChangeNothing(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		id := s.Submit(fixture.DelayedBy(time.Hour))
		for _, c := range [][3]string{ // the path, the body, and a part of the error
			{"/jobs/cancel", "", "or all=true"},
			{"/jobs/cancel?status=queued&webhook=none&scope=node&limit=5", "", "or all=true"},
			{"/jobs/cancel?all=false", "", "all must be true or absent"},
			{"/jobs/cancel?user_id=", "", "must not be empty"},
			{"/jobs/cancel?all=true&user=bob", "", "a parameter must be one of"},
			{"/jobs/cancel?all=true", `{"user_id":"bob"}`, "must be in the query string"},
			{"/jobs/cancel?all=true&status=failed", "", "only unfinished jobs"},
			{"/jobs/cancel?all=true&scope=world", "", "scope must be node, region, fleet"},
			{"/jobs/redrive?status=queued", "", "only finished jobs"},
			{"/jobs/redrive?response_status=40", "", "such as 401"},
			{"/jobs/redrive?response_status=40x", "", "such as 401"},
			{"/jobs/redrive?response_status=0xx", "", "such as 401"},
			{"/jobs/redrive", `{"header":{"A":"b"}}`, "may have only"},
			{"/jobs/redrive", `{"headers":{"A":"b\n"}}`, "valid header value"},
			{"/jobs/" + id + "/redrive", `{"webhook_headers":{"Webhook-Signature":"v1,x"}}`, "sets or signs"},
		} {
			if status, _, got := s.Send("POST", c[0], strings.NewReader(c[1]), nil); status != http.StatusBadRequest || !strings.Contains(got, c[2]) {
				t.Errorf("%s with body %q: %d %s", c[0], c[1], status, got)
			}
		}
		if j := s.Get(id); j.Status != job.Queued {
			t.Errorf("the job is %s", j.Status)
		}
		cancel(s, id)
	})
}

func TestUserTokenCancelsOnlyItsOwnJobs(t *testing.T) {
	fixture.RunCluster(t, "static", 2, func(t *testing.T, r *fixture.Cluster) {
		for i, n := range r.Nodes {
			r.Node = n
			body := fmt.Sprintf(`{"idempotent_key": "k%d", "method": "GET", "url": "http://target.test/", "delay_ms": 3600000}`, i)
			adas := fixture.FirstJobID.FindString(r.As("ada", "POST", "/jobs", body).Want(t, 201, "").Body)
			bobs := fixture.FirstJobID.FindString(r.As("bob", "POST", "/jobs", body).Want(t, 201, "").Body)
			r.As("ada", "POST", "/jobs/cancel", "").Want(t, 400, "all=true")
			r.As("ada", "POST", "/jobs/cancel?all=true", "").Want(t, 200, `{"cancelled":["`+adas+`"]}`)
			r.As("bob", "POST", fmt.Sprint("/jobs/redrive?scope=cluster&reason=cancelled&key_prefix=k", i), "").Want(t, 200, `{"redriven":[]}`)
			r.As("bob", "GET", "/jobs?scope=cluster&status=queued", "").Want(t, 200, bobs)
			r.As("bob", "POST", "/jobs/cancel?user_id=bob", "").Want(t, 200, bobs)
		}
	}, fixture.WithUserTokens)
}

func TestRedriveByResponseStatusReplacesAHeader(t *testing.T) {
	fixture.OnBothStores(t, func(t *testing.T, s *fixture.Stage) {
		acceptOnly(s.Target, "fresh")
		good := s.Submit(func(sub *client.Submission) { sub.Headers = map[string]string{"Authorization": "fresh"} })
		for range 5 {
			s.Submit(withStaleKey, func(sub *client.Submission) { sub.Method = http.MethodGet }) // a 401 completes it
		}
		s.Node.WaitIdle()
		for status, want := range map[string]int{"401": 5, "4xx": 5, "200": 1, "5XX": 0} {
			if got := s.List(client.Query{ResponseStatus: status, PageSize: 2}); len(got) != want {
				t.Errorf("%d jobs have the status %s, want %d", len(got), status, want)
			}
		}
		if got := redriveMatching(s, client.Query{}, "fresh"); len(got) != 0 {
			t.Errorf("a filter without a status redrove the completed jobs %v", got)
		}
		receipts := redriveMatching(s, client.Query{ResponseStatus: "401", PageSize: 2}, "fresh")
		s.Node.Stop()
		s.Node.Start()
		for _, r := range receipts {
			if j := s.Settled(r.JobID); j.ResponseStatus != http.StatusOK || j.Headers["X-Kept"] != "yes" {
				t.Errorf("the new job is %+v", j)
			}
		}
		if again := redriveMatching(s, client.Query{ResponseStatus: "401"}, "fresh"); len(receipts) != 5 || len(again) != 0 {
			t.Errorf("%d jobs were redriven, and then %d", len(receipts), len(again))
		}
		if key := s.Get(good).IdempotentKey; key != "key-1" {
			t.Errorf("the job shows the key %q", key)
		}
	}, fixture.Takes(100, 10))
}

func TestFilterCoversEveryNodeOnce(t *testing.T) {
	fixture.RunCluster(t, "static", 3, func(t *testing.T, r *fixture.Cluster) {
		acceptOnly(r.Target, "fresh")
		var finished, delayed []string
		for i := range 12 {
			tenant := fixture.User(r.TenantOf(r.Nodes[i*i%7%3]))
			finished = append(finished, r.Settled(r.Submit(tenant, withStaleKey)).JobID)
			delayed = append(delayed, r.Submit(tenant, fixture.DelayedBy(time.Hour)))
		}
		for _, ids := range [][]string{finished, delayed} {
			slices.Sort(ids)
			slices.Reverse(ids)
		}
		r.Nodes[1].Stop() // copies its finished jobs to the others
		r.Nodes[1].Start()
		<-time.After(time.Minute)
		r.Node = r.Nodes[2]
		unauthorized := client.Query{ResponseStatus: "401", Scope: client.ScopeCluster, PageSize: 2}
		if got := r.List(unauthorized); !slices.Equal(got, finished) {
			t.Errorf("listed %v, want %v", got, finished)
		}
		if got := cancelMatching(r.Stage, client.Query{KeyPrefix: "key-", PageSize: 5}); !slices.Equal(got, delayed) {
			t.Errorf("cancelled %v, want %v", got, delayed)
		}
		redriven := 0
		for _, r.Node = range slices.Backward(r.Nodes) {
			redriven += len(redriveMatching(r.Stage, unauthorized, "fresh"))
		}
		r.Idle()
		if got := r.List(client.Query{ResponseStatus: "200", Scope: client.ScopeCluster}); redriven != 12 || len(got) != 12 {
			t.Errorf("%d jobs were redriven, and %d have succeeded", redriven, len(got))
		}
	})
}

func TestFilterReportsThePeersThatItSkips(t *testing.T) {
	for want, reply := range map[string]nodetest.Reply{"rejected": nodetest.Status(http.StatusBadRequest), "did not respond": nodetest.Hang()} {
		fixture.Pair(t, func(t *testing.T, r *fixture.Cluster, tenant string) {
			id := r.Submit(fixture.User(tenant), fixture.DelayedBy(time.Hour))
			r.Nodes[1].Kill(nodetest.ProcessDeath)
			r.Add(nodetest.NewServer(r.Nodes[1].Machine, "80")).Reply(reply)
			got, err := untilFailure(r.Node.Client().CancelMatching(t.Context(), client.Query{KeyPrefix: "key-"}))
			skipped, ok := errors.AsType[*client.SkippedNodesError](err)
			if !slices.Equal(got, []string{id}) || !ok || !strings.Contains(skipped.Nodes["node-1"], want) {
				t.Errorf("cancelled %v with the error %v, want %s and %q", got, err, id, want)
			}
		})
	}
}

func TestRedriveCannotGiveARouteCallTheBackendsKeys(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		acceptOnly(s.Target, "fresh")
		id := s.StartVia("Idempotency-Key", "k", "Authorization", "stale").ID()
		s.Ended(id)
		redrive := func(name string) (client.Receipt, error) {
			return s.Node.Client().RedriveWith(t.Context(), id, client.HeaderChanges{Headers: map[string]string{name: "fresh"}})
		}
		for _, name := range []string{"X-Aqueduct-Key-Places", "host"} {
			if _, err := redrive(name); !fault.Is(err, fault.Invalid) {
				t.Errorf("%s: %v", name, err)
			}
		}
		if got, err := redrive("Authorization"); err != nil || s.Ended(got.JobID).ResponseStatus != http.StatusOK {
			t.Errorf("a new API key: %+v, %v", got, err)
		}
	}, fixture.Route(0))
}

func TestRedriveByFilterWithHeadersNeedsATarget(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		acceptOnly(s.Target, "fresh")
		s.Ended(s.Submit(withStaleKey))
		for field, want := range map[string]string{"headers": "target must", "webhook_headers": "receiver must"} {
			status, text := s.Ask(http.MethodPost, "/jobs/redrive?response_status=401", `{"`+field+`": {"Authorization": "fresh"}}`)
			if status != http.StatusBadRequest || !strings.Contains(text, want) {
				t.Errorf("%s: got %d %s", field, status, text)
			}
		}
		s.Node.WaitIdle()
		s.WantTargetRequests(1)
	})
}

func TestRedriveByWebhookStateRunsCompletedJobsOnlyWithAgain(t *testing.T) {
	fixture.Pair(t, func(t *testing.T, r *fixture.Cluster, tenant string) {
		r.Settled(r.Submit(fixture.User(r.TenantOf(r.Nodes[1]))))
		for _, step := range []struct{ query, want string }{
			{"webhook=delivered&status=completed", "again must be true"},
			{"webhook=delivered&response_status=200", `"redriven":[]`},
			{"status=completed&again=true", "again needs webhook"},
			{"webhook=delivered&status=completed&again=true", "redrive_of"},
		} {
			if status, text := r.Ask(http.MethodPost, "/jobs/redrive?"+step.query, ""); !strings.Contains(text, step.want) {
				t.Errorf("%s got %d %s, want %s", step.query, status, text, step.want)
			}
		}
		r.Idle()
		r.WantTargetRequests(2)
	})
}
