package jobs_test

import (
	"encoding/json/v2"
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

func assistantOf(s *fixture.Stage) fixture.Assistant {
	return fixture.NewAssistant(s.T, s.Fleet, s.Target, "ada")
}

func TestJobRunsAfterItsGroupThroughACrash(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		a := assistantOf(s)
		a.Submit(s.Node, a.Job("slow", "q1", ""), a.Job("large", "q1", ""), a.Job("small", "q1", ""))
		summary := a.Submit(s.Node, a.Job("summary", "q2", "q1"))
		a.Submit(s.Node, a.Job("answer", "", "q2"), a.Job("lonely", "", "q3"))
		a.WantResults(time.Second, "lonely")
		a.WantNoCall(30*time.Second, "summary", "answer")
		counts, err := s.Node.Client().Group(t.Context(), "ada", "q1")
		if reason := s.Get(summary).Progress.WaitReason; err != nil || counts.Queued != 1 || reason != "group" {
			t.Errorf("got %+v (%v) and the wait reason %q", counts, err, reason)
		}
		s.Node.Kill(nodetest.ProcessDeath)
		s.Node.Start()
		a.WantNoCall(50*time.Second, "summary", "answer")
		a.WantResults(time.Minute, "summary", "slow", "large", "small")
		a.WantResults(time.Second, "answer", "summary")
		if reason := s.Ended(summary).Progress.WaitReason; reason != "group" || len(a.Calls("summary")) != 1 {
			t.Errorf("the job has waited for %q, and has run %d times", reason, len(a.Calls("summary")))
		}
	}, fixture.Takes(100, 10))
}

func TestJobKeepsItsGroupFromExpiring(t *testing.T) {
	fixture.OnBothStores(t, func(t *testing.T, s *fixture.Stage) {
		a := assistantOf(s)
		early := a.Submit(s.Node, a.Job("early", "q1", ""))
		a.Submit(s.Node, a.Job("late", "q1", "", fixture.DelayedBy(10*time.Minute)), a.Job("answer", "", "q1"))
		a.WantNoCall(2*time.Minute, "answer")
		s.Node.KeepsWork = true
		s.Node.Stop()
		<-time.After(5 * time.Minute)
		s.Node.Start()
		a.WantResults(5*time.Minute, "answer", "early", "late")
		<-time.After(5 * time.Minute)
		if status, _ := s.Ask("GET", "/jobs/"+early, ""); status != 404 {
			t.Errorf("got %d for a member after the end of the wait, want 404", status)
		}
	}, fixture.Takes(100, 10), func(c *node.Config) { c.CompletedTTLSeconds = 20 })
}

func TestDefaultDeadlineFollowsTheMembers(t *testing.T) {
	fixture.Play(t, func(_ *testing.T, s *fixture.Stage) {
		a := assistantOf(s)
		a.Submit(s.Node, a.Job("late", "q1", "", fixture.DelayedBy(10*time.Minute)), a.Job("answer", "", "q1"))
		a.WantResults(11*time.Minute, "answer", "late")
	}, func(c *node.Config) { c.QueuedTTLSeconds = 60 })
}

func TestRetryOfAJobWaitsForARedrivenMember(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		a := assistantOf(s)
		s.Target.Answer(func(q nodetest.Request) nodetest.Reply {
			switch {
			case q.Path == "/slow" && len(a.Calls("slow")) == 1:
				return nodetest.Status(401)
			case q.Path == "/slow":
				return nodetest.Text("second try").Late(time.Minute)
			case q.Path == "/answer" && len(a.Calls("answer")) == 1:
				return nodetest.Status(500)
			}
			return nodetest.Text(fixture.ResultOf(q.Path[1:]))
		})
		failing := a.Submit(s.Node, a.Job("slow", "q1", ""))
		oneRetry := func(sub *client.Submission) { sub.MaxRetries = new(1) }
		answer := a.Submit(s.Node, a.Job("other", "q1", ""), a.Job("answer", "", "q1", oneRetry))
		if got := a.WantResults(time.Second, "answer", "slow", "other"); got.Failed != 1 {
			t.Errorf("got %d failed members, want 1", got.Failed)
		}
		s.WantRedrive(failing, 201, "")
		<-time.After(2 * time.Minute)
		calls := a.Calls("answer")
		if len(calls) != 2 || !strings.Contains(string(calls[1].Body), `"failed":0,"jobs":[{"body":"second try"`) {
			t.Errorf("got %d calls, the last with %s; the job is %+v", len(calls), calls[len(calls)-1].Body, s.Get(answer))
		}
	}, fixture.Takes(100, 10))
}

func TestCancelledGroupStartsNoLaterStage(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		a := assistantOf(s)
		a.Submit(s.Node, a.Job("slow", "q1", ""), a.Job("summary", "q2", "q1"), a.Job("answer", "", "q2"))
		if got, err := s.Node.Client().CancelGroup(t.Context(), "ada", "q1"); err != nil || got.Cancelled != 3 {
			t.Fatalf("got %+v, %v", got, err)
		}
		s.Node.Kill(nodetest.PowerCut)
		s.Node.Start()
		a.Submit(s.Node, a.Job("late", "q1", ""), a.Job("late-answer", "", "q2"))
		a.WantCancelled(s.Node, 5)
		a.WantNoCall(time.Hour, "summary", "answer", "late", "late-answer")
		a.Submit(s.Node, a.Job("next-hour", "", "q1"))
		a.WantResults(time.Second, "next-hour", "slow", "late")
	}, fixture.Takes(100, 10))
}

func TestCancellationPassesAFinishedStage(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		a := assistantOf(s)
		a.Submit(s.Node, a.Job("search", "q1", ""), a.Job("summary", "q2", "q1"), a.Job("slow-draft", "q3", "q2"))
		a.Submit(s.Node, a.Job("publish", "", "q3"))
		a.WantResults(time.Second, "slow-draft", "summary")
		if got, err := s.Node.Client().CancelGroup(t.Context(), "ada", "q1"); err != nil || got.Cancelled != 2 {
			t.Errorf("got %+v, %v", got, err)
		}
		a.WantNoCall(2*time.Minute, "publish")
	}, fixture.Takes(100, 10))
}

func TestFilterRedrivesMembersBeforeTheJobsAfterThem(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		a := assistantOf(s)
		s.Target.Answer(func(nodetest.Request) nodetest.Reply { return nodetest.Status(401) })
		a.Submit(s.Node, a.Job("slow", "q1", ""), a.Job("answer", "", "q1"))
		<-time.After(time.Second)
		s.Ended(a.Submit(s.Node, a.Job("child", "q1", "")))
		assistantOf(s)
		for cursor := "start"; cursor != ""; <-time.After(time.Second) {
			var page struct {
				Next string `json:"next_cursor"`
			}
			_, body := s.Ask("POST", "/jobs/redrive?user_id=ada&limit=1&cursor="+strings.TrimPrefix(cursor, "start"), "")
			if err := json.Unmarshal([]byte(body), &page); err != nil {
				t.Fatal(err)
			}
			cursor = page.Next
		}
		<-time.After(2 * time.Minute)
		if calls := a.Calls("answer"); len(calls) != 2 || !strings.Contains(string(calls[1].Body), `"completed":2`) {
			t.Errorf("got %d calls, the last with %s", len(calls), calls[len(calls)-1].Body)
		}
	}, fixture.Takes(100, 10))
}

func TestRerunCountsTheMembersThatHaveExpired(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		a := assistantOf(s)
		s.Target.Answer(func(q nodetest.Request) nodetest.Reply {
			return map[string]nodetest.Reply{"/answer": nodetest.Status(401)}[q.Path]
		})
		answer := a.Submit(s.Node, a.Job("search", "q1", ""), a.Job("answer", "", "q1"))
		<-time.After(time.Minute)
		s.WantRedrive(answer, 201, "")
		<-time.After(time.Second)
		const want = `{"group":"q1","total":1,"completed":0,"failed":1,"missing":1,"jobs":[]}`
		if calls := a.Calls("answer"); string(calls[len(calls)-1].Body) != want {
			t.Errorf("got %s, want %s", calls[len(calls)-1].Body, want)
		}
	}, func(c *node.Config) { c.CompletedTTLSeconds = 20 })
}

func TestBulkSubmissionRejectsTheJobsAfterAnIncompleteGroup(t *testing.T) {
	invalid := func(sub *client.Submission) { sub.URL = "nowhere" }
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		a := assistantOf(s)
		s.Ended(a.Submit(s.Node, a.Job("cached", "", "")))
		body, _ := json.Marshal(map[string]any{"jobs": []client.Submission{
			a.Job("cached", "q4", ""), a.Job("reuse", "", "q4"),
			a.Job("first", "", "q0"), a.Job("slow0", "q0", ""),
			a.Job("invalid", "q1", "", invalid), a.Job("summary", "q2", "q1"), a.Job("report", "", "q2"),
			a.Job("slow1", "q3", ""), a.Job("slow2", "q3", ""), a.Job("answer", "", "q3"),
		}})
		_, response := s.Ask("POST", "/jobs/batch", string(body))
		var got struct {
			Results []struct {
				Status int `json:"http_status"`
			} `json:"results"`
		}
		if err := json.Unmarshal([]byte(response), &got); err != nil {
			t.Fatal(err)
		}
		if statuses := fmt.Sprint(got.Results); statuses != "[{200} {400} {201} {201} {400} {400} {400} {201} {429} {503}]" {
			t.Errorf("got %s", response)
		}
		a.WantResults(5*time.Minute, "first", "slow0")
	}, func(c *node.Config) { c.Pacing.MaxPendingPerUpstream = 2 })
}

func TestGroupFieldsAreChecked(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		post := func(path, key, fields string) (int, string) {
			const form = `{"user_id":"ada","idempotent_key":%q,"method":"POST","url":%q,%s}`
			return s.Ask("POST", path, fmt.Sprintf(form, key, s.Target.URL("/work"), fields))
		}
		for _, c := range [][3]string{
			{"/jobs", `"group":"q","after":"q"`, "group and after must differ"},
			{"/jobs", `"after":"q","order_key":"k"`, "after and order_key exclude each other"},
			{"/jobs", `"group":"q","idempotency_scope":"shared"`, "group and after exclude idempotency_scope"},
			{"/jobs", `"group":".."`, `group must not be`},
			{"/jobs", `"after":["q"]`, "after must be a string or an integer"},
			{"/proxy", `"group":"q"`, "group and after are not available at /proxy"},
		} {
			if status, body := post(c[0], "bad", c[1]); status != 400 || !strings.Contains(body, c[2]) {
				t.Errorf("%s: got %d %s, want %q", c[1], status, body, c[2])
			}
		}
		var mismatches []bool
		for _, group := range []string{"q1", "q1", "q2"} {
			_, body := post("/jobs", "cached", `"group":"`+group+`"`)
			mismatches = append(mismatches, strings.Contains(body, "payload_mismatch"))
		}
		if !slices.Equal(mismatches, []bool{false, false, true}) {
			t.Errorf("got the mismatches %v, want one for the other group", mismatches)
		}
	})
}
