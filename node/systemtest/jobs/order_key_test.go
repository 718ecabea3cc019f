package jobs_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// repoJob returns a job with the order key "repo". fields are further JSON members, each with a leading comma.
func repoJob(s *fixture.Stage, body, fields string) string {
	return fmt.Sprintf(`{"user_id":"user","order_key":"repo","idempotent_key":%q,"body":%[1]q,"method":"POST","url":%q%s}`,
		body, s.Target.URL("/work"), fields)
}

func submitToRepo(s *fixture.Stage, body, fields string) (id string) {
	s.T.Helper()
	status, _, answer := s.Send("POST", "/jobs", strings.NewReader(repoJob(s, body, fields)), map[string]string{"X-Aqueduct-Durability": "sync"})
	var got client.Receipt
	if err := json.Unmarshal([]byte(answer), &got); err != nil || status != http.StatusCreated {
		s.T.Fatalf("submit: %d %s", status, answer)
	}
	return got.JobID
}

// postedTo returns the bodies of a server's requests, without the node's health checks.
func postedTo(server *nodetest.Server) (bodies []string) {
	for _, q := range server.Requests() {
		if len(q.Body) > 0 {
			bodies = append(bodies, string(q.Body))
		}
	}
	return bodies
}

// wantSentInOrder checks the bodies posted to the target, separated by spaces.
func wantSentInOrder(s *fixture.Stage, want string) {
	s.T.Helper()
	s.Until(10*time.Minute, "the requests "+want, func() bool { return len(postedTo(s.Target)) >= len(strings.Fields(want)) })
	<-time.After(5 * time.Second)
	if got := postedTo(s.Target); !slices.Equal(got, strings.Fields(want)) {
		s.T.Errorf("the target got %v, want %s", got, want)
	}
}

func TestOrderKeyHoldsThroughRetriesPrioritiesAndARestart(t *testing.T) {
	fixture.OnBothStores(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Status(503).With("Retry-After", "60"), nodetest.Text("ok").Late(time.Second))
		first := submitToRepo(s, "1", `,"priority":"low"`)
		submitToRepo(s, "2", `,"priority":"high"`)
		last := submitToRepo(s, "3", "")
		wantSentInOrder(s, "1")
		_, _, shown := s.Send("GET", "/jobs/"+last, nil, nil)
		for _, want := range []string{`"order_key":"repo"`, `"for":"order"`, `"wait_reason":"order"`, `"waits_for":"` + first} {
			if !strings.Contains(shown, want) {
				t.Errorf("the job lacks %s: %s", want, shown)
			}
		}
		s.Node.KeepsWork = true
		s.Node.Stop()
		s.Node.Start()
		submitToRepo(s, "4", "")
		wantSentInOrder(s, "1 1 2 3 4")
		if reason, most := s.Get(last).Progress.WaitReason, s.Target.MostOpen(); reason != "order" || most != 1 {
			t.Errorf("the job has waited for %q, and %d ran at once", reason, most)
		}
	}, fixture.Takes(100, 10))
}

func TestEveryEndOfAnOrderedJobStartsTheNext(t *testing.T) {
	fixture.OnBothStores(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Hang(), nodetest.Status(503), nodetest.Text("ok"))
		running := submitToRepo(s, "running", "")
		submitToRepo(s, "expires", fmt.Sprintf(`,"execute_before":%d`, time.Now().Add(time.Second).UnixMilli()))
		parked := submitToRepo(s, "redriven", "")
		submitToRepo(s, "fails", `,"max_retries":0`)
		submitToRepo(s, "delayed", `,"delay_ms":120000`)
		submitToRepo(s, "outlives-its-ttl", "")
		cancel(s, parked)
		if got, err := s.Node.Client().Redrive(t.Context(), parked); err != nil || got.RedriveOf != parked {
			t.Fatalf("redrive: %+v, %v", got, err)
		}
		wantSentInOrder(s, "running")
		cancel(s, running)
		wantSentInOrder(s, "running fails")
		s.Ended(s.Submit())
		wantSentInOrder(s, "running fails question delayed outlives-its-ttl redriven")
		if n := s.Node.Gauge("aquifer_delayed_jobs"); n != 0 {
			t.Errorf("%v jobs still count as delayed", n)
		}
	}, fixture.Takes(100, 10), func(c *node.Config) { c.QueuedTTLSeconds = 60 })
}

func TestCrashRepeatsOnlyTheCurrentJobOfAnOrderKey(t *testing.T) {
	for _, death := range []nodetest.Death{nodetest.ProcessDeath, nodetest.PowerCut} {
		fixture.Play(t, func(_ *testing.T, s *fixture.Stage) {
			s.Target.Reply(nodetest.Text("ok").Late(time.Second), nodetest.Text("ok"), nodetest.Hang(), nodetest.Text("ok"))
			for i := range 4 {
				submitToRepo(s, fmt.Sprint(i+1), "")
			}
			<-time.After(time.Second + 10*time.Millisecond) // less than a flush interval after the first two have ended
			s.Node.Kill(death)
			s.Node.Start()
			wantSentInOrder(s, "1 2 3 3 4")
		}, fixture.Takes(1000, 10))
	}
}

func TestOrderedJobsFinishOnAFullDisk(t *testing.T) {
	fixture.Play(t, func(_ *testing.T, s *fixture.Stage) {
		submitToRepo(s, "1", `,"delay_ms":1000`)
		submitToRepo(s, "2", "")
		submitToRepo(s, "3", "")
		s.Node.Disk.Resize(s.Node.Disk.Used())
		wantSentInOrder(s, "1 2 3")
	}, fixture.Takes(100, 10))
}

func TestFiltersCancelAndRedriveAnOrderKeyInOrder(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		other := s.Submit(fixture.DelayedBy(time.Hour))
		submitToRepo(s, "1", `,"delay_ms":60000`)
		for i := range 4 {
			submitToRepo(s, fmt.Sprint(i+2), "")
		}
		s.Send("POST", "/jobs/cancel?order_key=repo", nil, nil)
		wantSentInOrder(s, "")
		if j := s.Get(other); j.Status.Ended() {
			t.Errorf("the job without the key is %s", fixture.Story(j))
		}
		pages := s.Node.Client().RedriveMatching(t.Context(), client.Query{Reason: "cancelled", PageSize: 2}, client.HeaderChanges{})
		if _, err := untilFailure(pages); err != nil {
			t.Fatal(err)
		}
		wantSentInOrder(s, "1 2 3 4 5")
		cancel(s, other)
	}, fixture.Takes(100, 10))
}

func TestBatchSubmitsNoJobPastARejectedOneWithItsOrderKey(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Hang())
		s.Submit()
		batch := `{"jobs":[` + repoJob(s, "1", "") + "," + repoJob(s, "2", `,"delay_ms":1`) + "]}" // a delayed job passes a full backlog
		_, _, got := s.Send("POST", "/jobs/batch", strings.NewReader(batch), nil)
		if !strings.Contains(got, `"http_status":429`) || !strings.Contains(got, "an earlier job with its order_key") {
			t.Errorf("got %s", got)
		}
	}, func(c *node.Config) { c.Pacing.MaxPendingPerUpstream = 1 })
}

func TestOnlyAsyncCallsTakeAnOrderKey(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Status(503), nodetest.Text("ok"))
		for _, body := range []string{"1", "2"} {
			s.StartViaRequest("POST", "/via/api/work", body, "Prefer", "respond-async", "X-Aqueduct-Order-Key", "repo").Want(t, http.StatusAccepted, "job_id")
		}
		s.StartVia("X-Aqueduct-Order-Key", "repo").Want(t, http.StatusBadRequest, "needs Prefer: respond-async")
		if status, _, got := s.Send("POST", "/proxy", strings.NewReader(repoJob(s, "3", "")), nil); status != http.StatusBadRequest {
			t.Errorf("/proxy responded with %d %s", status, got)
		}
		wantSentInOrder(s, "1 1 2")
	}, fixture.Route(time.Minute))
}

func TestOrderKeyHoldsWhileACallMovesBetweenBackends(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		busy := s.Fleet.Target("busy.test")
		<-time.After(time.Minute) // until a health check has found the backend
		busy.Reply(nodetest.Status(429).Late(time.Second))
		for _, body := range []string{"1", "2", "3", "4"} {
			s.StartViaRequest("POST", "/via/api/work", body, "Prefer", "respond-async", "X-Aqueduct-Order-Key", "repo").Wait()
		}
		wantSentInOrder(s, "1 2 3 4")
		if len(postedTo(busy)) == 0 {
			t.Error("no call has moved")
		}
	}, fixture.RouteWith(node.Backend{URL: "http://busy.test"}, node.Backend{URL: "http://target.test", SpillAfter: time.Second}))
}

func TestOrderedJobOutlastsAShortOutage(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Status(500))
		first, second := submitToRepo(s, "1", ""), submitToRepo(s, "2", "")
		time.Sleep(5 * time.Minute)
		s.Target.Reply(nodetest.Status(200))
		if a, b := s.Ended(first), s.Ended(second); a.Status != "completed" || len(b.Attempts) != 1 {
			t.Errorf("the jobs went %q and %q", fixture.Story(a), fixture.Story(b))
		}
	})
}

func TestWaitingBehindRetriesUsesUpOnlyAnExplicitDeadline(t *testing.T) {
	const ttl = 2 * time.Minute
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Answer(func(q nodetest.Request) nodetest.Reply {
			if string(q.Body) == "good" {
				return nodetest.Status(200)
			}
			return nodetest.Status(500)
		})
		until := func(wait time.Duration) string {
			return fmt.Sprintf(`,"execute_before":%d`, time.Now().Add(wait).UnixMilli())
		}
		submitToRepo(s, "long", `,"max_retries":-1`+until(10*ttl))
		urgent := submitToRepo(s, "urgent", until(ttl))
		bad := submitToRepo(s, "bad", `,"max_retries":-1`)
		good := submitToRepo(s, "good", "")
		if j := s.Ended(urgent); j.Reason != "execution_deadline_exceeded" {
			t.Errorf("the job with execute_before went %q", fixture.Story(j))
		}
		fixture.WantStory(t, s.Ended(good), "completed 200: 200; none")
		tries := s.Get(bad).Attempts
		if len(tries) < 2 {
			t.Fatalf("the failing job had %d attempts", len(tries))
		}
		if took := time.Duration(tries[len(tries)-1].StartedAt-tries[0].StartedAt) * time.Millisecond; took > ttl {
			t.Errorf("the failing job held its order key for %v", took)
		}
	}, func(c *node.Config) { c.QueuedTTLSeconds = int(ttl.Seconds()) })
}
