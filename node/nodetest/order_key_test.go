package nodetest_test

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
)

// repoJob returns a job with the order key "repo". fields are further JSON members, each with a leading comma.
func (s *stage) repoJob(body, fields string) string {
	return fmt.Sprintf(`{"user_id":"user","order_key":"repo","idempotent_key":%q,"body":%[1]q,"method":"POST","url":%q%s}`,
		body, s.target.URL("/work"), fields)
}

func (s *stage) submitToRepo(body, fields string) (id string) {
	s.t.Helper()
	status, _, answer := s.send("POST", "/jobs", strings.NewReader(s.repoJob(body, fields)), map[string]string{"X-Aqueduct-Durability": "sync"})
	var got client.Receipt
	if err := json.Unmarshal([]byte(answer), &got); err != nil || status != http.StatusCreated {
		s.t.Fatalf("submit: %d %s", status, answer)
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
func (s *stage) wantSentInOrder(want string) {
	s.t.Helper()
	s.Until(10*time.Minute, "the requests "+want, func() bool { return len(postedTo(s.target)) >= len(strings.Fields(want)) })
	<-time.After(5 * time.Second)
	if got := postedTo(s.target); !slices.Equal(got, strings.Fields(want)) {
		s.t.Errorf("the target got %v, want %s", got, want)
	}
}

func TestOrderKeyHoldsThroughRetriesPrioritiesAndARestart(t *testing.T) {
	onBothStores(t, func(t *testing.T, s *stage) {
		s.target.Reply(nodetest.Status(503).With("Retry-After", "60"), nodetest.Text("ok").Late(time.Second))
		first := s.submitToRepo("1", `,"priority":"low"`)
		s.submitToRepo("2", `,"priority":"high"`)
		last := s.submitToRepo("3", "")
		s.wantSentInOrder("1")
		_, _, shown := s.send("GET", "/jobs/"+last, nil, nil)
		for _, want := range []string{`"order_key":"repo"`, `"for":"order"`, `"wait_reason":"order"`, `"waits_for":"` + first} {
			if !strings.Contains(shown, want) {
				t.Errorf("the job lacks %s: %s", want, shown)
			}
		}
		s.node.KeepsWork = true
		s.node.Stop()
		s.node.Start()
		s.submitToRepo("4", "")
		s.wantSentInOrder("1 1 2 3 4")
		if reason, most := s.get(last).Progress.WaitReason, s.target.MostOpen(); reason != "order" || most != 1 {
			t.Errorf("the job has waited for %q, and %d ran at once", reason, most)
		}
	}, takes(100, 10))
}

func TestEveryEndOfAnOrderedJobStartsTheNext(t *testing.T) {
	onBothStores(t, func(t *testing.T, s *stage) {
		s.target.Reply(nodetest.Hang(), nodetest.Status(503), nodetest.Text("ok"))
		running := s.submitToRepo("running", "")
		s.submitToRepo("expires", fmt.Sprintf(`,"execute_before":%d`, time.Now().Add(time.Second).UnixMilli()))
		parked := s.submitToRepo("redriven", "")
		s.submitToRepo("fails", `,"max_retries":0`)
		s.submitToRepo("delayed", `,"delay_ms":120000`)
		s.submitToRepo("outlives-its-ttl", "")
		s.cancel(parked)
		if got, err := s.node.Client().Redrive(t.Context(), parked); err != nil || got.RedriveOf != parked {
			t.Fatalf("redrive: %+v, %v", got, err)
		}
		s.wantSentInOrder("running")
		s.cancel(running)
		s.wantSentInOrder("running fails")
		s.ended(s.submit())
		s.wantSentInOrder("running fails question delayed outlives-its-ttl redriven")
		if n := s.node.Gauge("aquifer_delayed_jobs"); n != 0 {
			t.Errorf("%v jobs still count as delayed", n)
		}
	}, takes(100, 10), func(c *node.Config) { c.QueuedTTLSeconds = 60 })
}

func TestCrashRepeatsOnlyTheCurrentJobOfAnOrderKey(t *testing.T) {
	for _, death := range []nodetest.Death{nodetest.ProcessDeath, nodetest.PowerCut} {
		play(t, func(_ *testing.T, s *stage) {
			s.target.Reply(nodetest.Text("ok").Late(time.Second), nodetest.Text("ok"), nodetest.Hang(), nodetest.Text("ok"))
			for i := range 4 {
				s.submitToRepo(fmt.Sprint(i+1), "")
			}
			<-time.After(time.Second + 10*time.Millisecond) // less than a flush interval after the first two have ended
			s.node.Kill(death)
			s.node.Start()
			s.wantSentInOrder("1 2 3 3 4")
		}, takes(1000, 10))
	}
}

func TestOrderedJobsFinishOnAFullDisk(t *testing.T) {
	play(t, func(_ *testing.T, s *stage) {
		s.submitToRepo("1", `,"delay_ms":1000`)
		s.submitToRepo("2", "")
		s.submitToRepo("3", "")
		s.node.Disk.Resize(s.node.Disk.Used())
		s.wantSentInOrder("1 2 3")
	}, takes(100, 10))
}

func TestFiltersCancelAndRedriveAnOrderKeyInOrder(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		other := s.submit(delayedBy(time.Hour))
		s.submitToRepo("1", `,"delay_ms":60000`)
		for i := range 4 {
			s.submitToRepo(fmt.Sprint(i+2), "")
		}
		s.send("POST", "/jobs/cancel?order_key=repo", nil, nil)
		s.wantSentInOrder("")
		if j := s.get(other); j.Status.Ended() {
			t.Errorf("the job without the key is %s", story(j))
		}
		pages := s.node.Client().RedriveMatching(t.Context(), client.Query{Reason: "cancelled", PageSize: 2}, client.HeaderChanges{})
		if _, err := untilFailure(pages); err != nil {
			t.Fatal(err)
		}
		s.wantSentInOrder("1 2 3 4 5")
		s.cancel(other)
	}, takes(100, 10))
}

func TestBatchSubmitsNoJobPastARejectedOneWithItsOrderKey(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		s.target.Reply(nodetest.Hang())
		s.submit()
		batch := `{"jobs":[` + s.repoJob("1", "") + "," + s.repoJob("2", `,"delay_ms":1`) + "]}" // a delayed job passes a full backlog
		_, _, got := s.send("POST", "/jobs/batch", strings.NewReader(batch), nil)
		if !strings.Contains(got, `"http_status":429`) || !strings.Contains(got, "an earlier job with its order_key") {
			t.Errorf("got %s", got)
		}
	}, func(c *node.Config) { c.Pacing.MaxPendingPerUpstream = 1 })
}

func TestOnlyAsyncCallsTakeAnOrderKey(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		s.target.Reply(nodetest.Status(503), nodetest.Text("ok"))
		for _, body := range []string{"1", "2"} {
			s.startViaRequest("POST", "/via/api/work", body, "Prefer", "respond-async", "X-Aqueduct-Order-Key", "repo").want(t, http.StatusAccepted, "job_id")
		}
		s.startVia("X-Aqueduct-Order-Key", "repo").want(t, http.StatusBadRequest, "needs Prefer: respond-async")
		if status, _, got := s.send("POST", "/proxy", strings.NewReader(s.repoJob("3", "")), nil); status != http.StatusBadRequest {
			t.Errorf("/proxy responded with %d %s", status, got)
		}
		s.wantSentInOrder("1 1 2")
	}, route(time.Minute))
}

func TestOrderKeyHoldsWhileACallMovesBetweenBackends(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		busy := s.Target("busy.test")
		<-time.After(time.Minute) // until a health check has found the backend
		busy.Reply(nodetest.Status(429).Late(time.Second))
		for _, body := range []string{"1", "2", "3", "4"} {
			s.startViaRequest("POST", "/via/api/work", body, "Prefer", "respond-async", "X-Aqueduct-Order-Key", "repo").wait()
		}
		s.wantSentInOrder("1 2 3 4")
		if len(postedTo(busy)) == 0 {
			t.Error("no call has moved")
		}
	}, listing(node.Backend{URL: "http://busy.test"}, node.Backend{URL: "http://target.test", SpillAfter: time.Second}))
}
