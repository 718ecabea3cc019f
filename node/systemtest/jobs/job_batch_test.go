package jobs_test

import (
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func batch(s *fixture.Stage, jobs ...client.Submission) []client.BatchResult {
	s.T.Helper()
	results, err := s.Node.Client().SubmitBatch(s.T.Context(), jobs)
	if err != nil {
		s.T.Fatalf("batch: %v", err)
	}
	return results
}

func TestBatchRespondsForEachJob(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Override("POST", "/targets/target.test/pause", "")
		first := s.Submission()
		got := batch(s, first, s.Submission(fixture.To("nonsense")), first, s.Submission(), s.Submission(), s.Submission(fixture.DelayedBy(time.Second)))
		if got[0].Err != nil || got[0].Receipt.Duplicate || !got[2].Receipt.Duplicate || got[2].Receipt.JobID != got[0].Receipt.JobID {
			t.Errorf("a job and its duplicate: %+v, %+v", got[0], got[2])
		}
		if !fault.Is(got[1].Err, fault.Invalid) || !strings.Contains(got[1].Err.Error(), `"nonsense"`) {
			t.Errorf("an invalid job: %v", got[1].Err)
		}
		full, _ := got[4].Err.(*client.Error)
		if got[3].Err != nil || full == nil || full.Status != http.StatusTooManyRequests || full.Fault.RetryAfter == 0 || full.Fault.Limit == nil {
			t.Errorf("at the backlog limit: %v, and then %v", got[3].Err, got[4].Err)
		}
		s.Override("POST", "/targets/target.test/resume", "")
		fixture.WantStory(t, s.Settled(got[5].Receipt.JobID), "completed 200: 200; delivered after 1")
	}, func(c *node.Config) { c.Pacing.MaxPendingPerUpstream = 2 })
}

func TestMalformedBatchIsRejectedWhole(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		one := fixture.CallOf(s.Submission())
		for body, want := range map[string]string{
			`[` + one + `]`:                   "must be an object",
			one:                               `only the field \"jobs\"`,
			`{"jobs":[]}`:                     "got none",
			`{"jobs":` + one + `}`:            "jobs must be an array",
			`{"jobs":[` + one + `,`:           "invalid json",
			`{"jobs":[` + one + `],"user":1}`: `got \"user\"`,
			`{"jobs":[` + strings.Repeat(one+",", job.MaxBatchJobs) + one + `]}`: "1 to 1000 jobs, got 1001",
		} {
			if status, _, got := s.Send("POST", "/jobs/batch", strings.NewReader(body), nil); status != 400 || !strings.Contains(got, want) {
				t.Errorf("%.60s: %d %s", body, status, got)
			}
		}
		if ids := s.List(client.Query{}); len(ids) > 0 {
			t.Errorf("the node stored %v", ids)
		}
	})
}

func TestBatchGoesToEachOwnerInOrder(t *testing.T) {
	fixture.RunCluster(t, "static", 3, func(t *testing.T, r *fixture.Cluster) {
		var jobs []client.Submission
		for i := range fixture.UnlessShort(job.MaxBatchJobs, 100) {
			tenant := fmt.Sprint("user-", i%20)
			jobs = append(jobs, r.Submission(fixture.User(tenant), func(sub *client.Submission) {
				sub.Headers, sub.Body, sub.WebhookURL = map[string]string{"X-Tenant": tenant}, []byte(strconv.Itoa(i)), ""
			}))
		}
		results := batch(r.Stage, jobs...)
		r.Node = r.Nodes[1]
		for i, again := range batch(r.Stage, jobs...) {
			if results[i].Err != nil || !again.Receipt.Duplicate || again.Receipt.JobID != results[i].Receipt.JobID {
				t.Fatalf("job %d: %+v, and then %+v", i, results[i], again)
			}
		}
		r.Idle()
		last, senders := map[string]int{}, map[string]bool{}
		for _, q := range r.Target.Requests() {
			i, _ := strconv.Atoi(string(q.Body))
			if tenant := q.Header.Get("X-Tenant"); i < last[tenant] {
				t.Fatalf("job %d of %s ran after job %d", i, tenant, last[tenant])
			}
			last[q.Header.Get("X-Tenant")], senders[q.Header.Get("X-Aqueduct-Node-Id")] = i, true
		}
		if r.Calls() != len(jobs) || len(senders) != 3 {
			t.Errorf("%d requests from %v", r.Calls(), senders)
		}
	}, fixture.Takes(1000, 1))
}

func TestBatchSharesItsRoundTripsAndKeepsItsOrder(t *testing.T) {
	const count, limit = 160, 135
	for name, tc := range map[string]struct {
		edit     func(sub *client.Submission, i int)
		accepted int
	}{
		"plain":           {func(*client.Submission, int) {}, limit},
		"one order key":   {func(sub *client.Submission, _ int) { sub.OrderKey = "repo" }, count},
		"many order keys": {func(sub *client.Submission, i int) { sub.OrderKey = strconv.Itoa(i) }, limit},
	} {
		t.Run(name, func(t *testing.T) {
			fixture.Pair(t, func(t *testing.T, r *fixture.Cluster, tenant string) {
				time.Sleep(3 * time.Second)
				r.Node = r.Nodes[1]
				r.Target.Reply(nodetest.Text("ok").Late(5*time.Second), nodetest.Text("ok"))
				for i, n := range r.Nodes {
					r.Net.SetPath(n.Machine, r.Nodes[1-i].Machine, nodetest.Path{Latency: 20 * time.Millisecond})
				}
				var jobs []client.Submission
				for i := range count {
					sub := r.Submission(fixture.User(tenant), fixture.NoWebhook)
					sub.Body = []byte(strconv.Itoa(i))
					tc.edit(&sub, i)
					jobs = append(jobs, sub, sub)
				}
				start := time.Now()
				got := batch(r.Stage, jobs...)
				if took := time.Since(start); took > time.Second {
					t.Errorf("the batch took %v", took)
				}
				for i := range count {
					first, repeat := got[2*i], got[2*i+1]
					if (first.Err == nil) != (i < tc.accepted) || first.Receipt.Duplicate || repeat.Receipt.JobID != first.Receipt.JobID {
						t.Fatalf("job %d: %+v, and then %+v", i, first, repeat)
					}
				}
				r.Until(time.Minute, "the jobs have run", func() bool { return r.Calls() == tc.accepted })
				for i, q := range r.Target.Requests() {
					if string(q.Body) != strconv.Itoa(i) {
						t.Fatalf("request %d was job %s", i, q.Body)
					}
				}
			}, fixture.Takes(1000, 1), func(c *node.Config) { c.Pacing.MaxPendingPerUpstream = limit })
		})
	}
}

func TestBatchWaitsOnceForAnOwnerThatHangs(t *testing.T) {
	fixture.Pair(t, func(t *testing.T, r *fixture.Cluster, tenant string) {
		local := r.TenantOf(r.Nodes[1])
		r.Node = r.Nodes[1]
		r.Nodes[0].Kill(nodetest.ProcessDeath)
		r.Add(nodetest.NewServer(r.Nodes[0].Machine, "80")).Reply(nodetest.Hang())
		start := time.Now()
		got := batch(r.Stage, r.Submission(fixture.User(tenant)), r.Submission(fixture.User(tenant)), r.Submission(fixture.User(tenant)), r.Submission(fixture.User(local)))
		if took := time.Since(start); took > 15*time.Second || !fault.Is(got[0].Err, fault.Unavailable) ||
			!fault.Is(got[2].Err, fault.Unavailable) || got[3].Err != nil {
			t.Errorf("after %v: %+v", took, got)
		}
	})
}

// redriveAll follows the cursor to its end and returns the IDs of the old jobs.
func redriveAll(s *fixture.Stage, f client.RedriveFilter) (old []string) {
	s.T.Helper()
	for {
		page, err := s.Node.Client().RedriveFailed(s.T.Context(), f)
		if fault.Is(err, fault.Overloaded) {
			<-time.After(time.Second)
			continue
		}
		if err != nil {
			s.T.Fatalf("redrive: %v", err)
		}
		for _, r := range page.Redriven {
			old = append(old, r.RedriveOf)
		}
		if f.Cursor = page.NextCursor; f.Cursor == "" {
			return old
		}
	}
}

func TestRedriveByFilter(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		other := s.Fleet.Target("other.test")
		s.Settled(s.Submit()) // completed
		s.Target.Reply(nodetest.Status(500))
		other.Reply(nodetest.Status(502))
		failed := func(edit ...func(*client.Submission)) string {
			return s.Settled(s.Submit(append(edit, retries(0))...)).JobID
		}
		early, bob, elsewhere, rest := failed(), failed(fixture.User("bob")), failed(fixture.To(other.URL("/"))), failed()
		boundary := time.UnixMilli(s.Get(bob).CreatedAt)
		cancelled := cancel(s, s.Submit(fixture.DelayedBy(30*time.Second))).JobID
		<-time.After(time.Minute)
		s.Target.Reply(nodetest.Status(200))
		other.Reply(nodetest.Status(200))
		for _, step := range []struct {
			filter client.RedriveFilter
			want   []string
		}{
			{client.RedriveFilter{Since: time.Now()}, nil},
			{client.RedriveFilter{Reason: "upstream returned 4"}, nil},
			{client.RedriveFilter{Until: boundary}, []string{early}},
			{client.RedriveFilter{UserID: "bob"}, []string{bob}},
			{client.RedriveFilter{Target: "other.test", Reason: "upstream returned 5"}, []string{elsewhere}},
			{client.RedriveFilter{}, []string{rest}},
			{client.RedriveFilter{Reason: job.ReasonCancelled}, []string{cancelled}},
			{client.RedriveFilter{}, nil},
		} {
			if got := redriveAll(s, step.filter); fmt.Sprint(got) != fmt.Sprint(step.want) {
				t.Errorf("%+v redrove %v, want %v", step.filter, got, step.want)
			}
			s.Node.WaitIdle()
			s.Node.Kill(nodetest.ProcessDeath)
			s.Node.Start()
		}
		if again := s.Get(s.Get(bob).RedrivenAs); again.RedriveOf != bob || again.Status != job.Completed {
			t.Errorf("the new job is %+v", again)
		}
		for query, body := range map[string]string{"": `{"user_id":"bob"}`, "?user=bob": "", "?user_id=": "", "?since=1800000000": ""} {
			if status, _, got := s.Send("POST", "/jobs/redrive"+query, strings.NewReader(body), nil); status != http.StatusBadRequest {
				t.Errorf("%q with body %q: %d %s", query, body, status, got)
			}
		}
	})
}

func TestRedriveByFilterContinuesAfterARejection(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Status(500))
		for range 30 {
			s.Ended(s.Submit(retries(0)))
		}
		s.Target.Reply(nodetest.Status(500).Late(time.Second)) // the new jobs fail too, and must not be redriven in the same pass
		seen := map[string]bool{}
		for _, id := range redriveAll(s, client.RedriveFilter{}) {
			seen[id] = true
		}
		s.Node.WaitIdle()
		if len(seen) != 30 || s.Calls() != 60 {
			t.Errorf("%d jobs were redriven, with %d requests in all", len(seen), s.Calls())
		}
	}, fixture.Takes(100, 10), func(c *node.Config) { c.Pacing.MaxPendingPerUpstream = 4 })
}

// After a rolling restart, one node has each failed job.
func TestRedriveByFilterRerunsCopiesOnce(t *testing.T) {
	fixture.RunCluster(t, "static", 3, func(t *testing.T, r *fixture.Cluster) {
		r.Target.Reply(nodetest.Status(500))
		for _, n := range r.Nodes {
			r.Settled(r.Submit(fixture.User(r.TenantOf(n)), retries(0)))
		}
		for _, n := range r.Nodes {
			n.Stop()
			n.Start()
			<-time.After(time.Minute) // the peers notice that the node has returned
		}
		r.Target.Reply(nodetest.Status(200))
		copies := 0
		var redriven []string
		for _, r.Node = range r.Nodes {
			copies += len(r.List(client.Query{Status: job.Failed, Scope: "node"}))
			redriven = append(redriven, redriveAll(r.Stage, client.RedriveFilter{})...)
		}
		r.Idle()
		if copies != 3 || len(redriven) != 3 || r.Calls() != 6 {
			t.Errorf("of %d copies, %v were redriven, with %d requests in all", copies, redriven, r.Calls())
		}
	})
}

func TestRedriveByFilterSkipsAPeerThatHangs(t *testing.T) {
	fixture.Pair(t, func(t *testing.T, r *fixture.Cluster, tenant string) {
		r.Target.Reply(nodetest.Status(500))
		id := r.Settled(r.Submit(fixture.User(tenant), retries(0))).JobID
		r.Nodes[1].Kill(nodetest.ProcessDeath)
		r.Add(nodetest.NewServer(r.Nodes[1].Machine, "80")).Reply(nodetest.Hang())
		if got := redriveAll(r.Stage, client.RedriveFilter{}); len(got) != 1 || got[0] != id {
			t.Errorf("redrove %v, want %s", got, id)
		}
	}, fixture.WithoutCopies)
}

func TestOverlappingRedrivesRerunEachJobOnce(t *testing.T) {
	fixture.RunCluster(t, "static", 3, func(t *testing.T, r *fixture.Cluster) {
		r.Target.Reply(nodetest.Status(500))
		for _, n := range slices.Repeat(r.Nodes, 4) {
			r.Settled(r.Submit(fixture.User(r.TenantOf(n)), retries(0)))
		}
		r.Target.Reply(nodetest.Status(200))
		var callers sync.WaitGroup
		for _, n := range r.Nodes {
			stage := *r.Stage
			stage.Node = n
			callers.Go(func() { redriveAll(&stage, client.RedriveFilter{}) })
		}
		callers.Wait()
		if r.Idle(); r.Calls() != 24 {
			t.Errorf("the target got %d requests for 12 jobs and their redrives", r.Calls())
		}
	})
}
